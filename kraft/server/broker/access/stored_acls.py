"""Warns when a broker's settings and the cluster's ACLs do not fit together."""

from kraft.process.events import Events
from kraft.server.security.access_control import AccessControl
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE

_EVENTS = Events("broker")


def check_stored_acls(control: AccessControl, delta: MetadataDelta) -> None:
    """Warn at the start, and again when the cluster gets its first ACL or loses its last."""
    count = len(delta.new.acls)
    if delta.old is not EMPTY_IMAGE and bool(count) == bool(len(delta.old.acls)):
        return
    authorizer = control.authorizer()
    if count and not control.enabled:
        reason = "this broker has no authorizer.class.name, so every client may do everything here"
        _EVENTS.warning("acls.unenforced", acls=count, reason=reason)
    elif control.enabled and not (count or authorizer.super_users or authorizer.allow_everyone):
        reason = "there is no ACL, and no client may create one. Name a principal in super.users"
        _EVENTS.warning("acls.deny_all", reason=reason)
