"""Names of subjects and contexts.

`:.eu:orders-value` is a subject of the context `:.eu:`. The default context is the empty string. A scope is a
subject or a context: either can have a config and a mode.
"""

import re
from typing import Final

from coordinator.schemas.errors import Code, RegistryError
from kafkawire.private.registry_values import bare, context_of, qualified

__all__ = ["ANY_CONTEXT", "GLOBAL", "bare", "checked_scope", "checked_subject", "context_of", "qualified"]

GLOBAL: Final = ":.__GLOBAL:"
"""The context whose settings all others inherit. It has no subjects."""
ANY_CONTEXT: Final = ":*:"
MAX_LENGTH: Final = 512

_CONTROLS: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def checked_scope(name: str, context: str = "") -> str:
    """The full name of a subject or context. A plain name gets `context`. Raises RegistryError."""
    scope = qualified(name, context) if len(name) <= MAX_LENGTH else name
    if len(scope) > MAX_LENGTH:
        raise RegistryError(Code.INVALID_SUBJECT, f"A subject may have at most {MAX_LENGTH} characters.")
    is_reserved = bare(scope) in ("__GLOBAL", "__EMPTY") or scope.startswith(ANY_CONTEXT)
    if is_reserved or _CONTROLS.search(scope):
        raise RegistryError(Code.INVALID_SUBJECT, f"The subject {name!a} is not valid.")
    return scope


def checked_subject(name: str, context: str = "") -> str:
    """Like `checked_scope`, for a name that can have versions."""
    subject = checked_scope(name, context)
    if not bare(subject) or context_of(subject) == GLOBAL:
        raise RegistryError(Code.INVALID_SUBJECT, f"The subject {name!a} is not valid.")
    return subject
