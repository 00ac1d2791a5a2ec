"""Decides what callers may do, from a node's settings and the current ACLs, and records the decisions."""

from collections.abc import Callable

from kafkawire.access.acls import AclOperation
from kafkawire.access.authorizer import Authorizer, parse_super_users
from kafkawire.access.index import NO_ACLS
from kafkawire.private.clients import Hindrance
from kraft.server.security.audit import AuditedAction, AuditedCaller, AuditLog, FailedLogin
from kraft.server.security.hindered_clients import HinderedClients
from metadata.configs.types import ConfigValue
from metadata.image import EMPTY_IMAGE, MetadataImage, ScramKey
from metadata.records import ScramMechanism

_LOOKS = (AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS)
"""Healthy clients ask for such things, and do without them."""


class AccessControl:
    """The authorizer and the audit log of one node, broker or controller.

    `setting` gives the value of a node key, and `image` the newest metadata. `now` gives monotonic seconds.
    """

    def __init__(
        self,
        setting: Callable[[str], ConfigValue],
        image: Callable[[], MetadataImage],
        now: Callable[[], float],
    ) -> None:
        categories = setting("audit.log.categories")
        lines = setting("audit.log.max.lines.per.minute")
        assert isinstance(categories, tuple)
        assert isinstance(lines, int)
        self.audit = AuditLog(categories, lines, now)
        self.audit.on_failed_login.append(self._note_failed_login)
        self.hindered = HinderedClients(now)
        self.enabled = bool(setting("authorizer.class.name"))
        """Whether an authorizer is configured. Without an authorizer, everything is allowed."""
        self._image = image
        super_users = parse_super_users(str(setting("super.users")))
        self._without_metadata = Authorizer(NO_ACLS, super_users)
        self._current = Authorizer(NO_ACLS, super_users, bool(setting("allow.everyone.if.no.acl.found")))

    def authorizer(self) -> Authorizer:
        """The authorizer of the current ACLs: the same object until an ACL changes.

        Before the node has metadata, no resource is known to be open, so only super users pass.
        """
        image = self._image()
        current = self._current
        if image is EMPTY_IMAGE:
            return self._without_metadata
        if image.acls is not current.acls:
            current = Authorizer(image.acls, current.super_users, current.allow_everyone)
            self._current = current
        return current

    def allows(self, caller: AuditedCaller, action: AuditedAction, change: str | None = None) -> bool:
        """Decide, and record the decision. `change` describes a change for the audit log."""
        if not self.enabled:
            return True
        verdict = self.authorizer().decide(caller.principal, caller.address[0], *action)
        self.audit.decided(caller, action, verdict, change)
        if not verdict.allowed and action.operation not in _LOOKS:
            self.hindered.note(
                Hindrance.DENIAL,
                caller.address[0],
                principal=caller.principal,
                client_id=caller.client_id,
                subject=f"{action.resource_type.name} {action.name}",
                detail=action.operation.name,
            )
        return verdict.allowed

    def _note_failed_login(self, login: FailedLogin) -> None:
        credentials = self._image().scram_credentials
        is_user = any(ScramKey(login.claimed_user, mechanism) in credentials for mechanism in ScramMechanism)
        self.hindered.note(
            Hindrance.LOGIN,
            login.host,
            principal=f"User:{login.claimed_user}" if is_user else "",
            subject=login.mechanism,
            detail=login.listener,
        )

    def would_allow(self, principal: str, host: str, action: AuditedAction) -> bool:
        """Decide without a record, for lists that leave out what a principal may not see."""
        return not self.enabled or self.authorizer().decide(principal, host, *action).allowed
