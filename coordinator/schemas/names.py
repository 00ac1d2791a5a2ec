"""Names of subjects and contexts.

`:.eu:orders-value` is a subject of the context `:.eu:`. The default context is the empty string. A scope is a
subject or a context: either can have a config and a mode.
"""

from __future__ import annotations

import re
from typing import Final

from coordinator.schemas.errors import Code, RegistryError

GLOBAL: Final = ":.__GLOBAL:"
"""The context whose settings all others inherit. It has no subjects."""
ANY_CONTEXT: Final = ":*:"
MAX_LENGTH: Final = 512

_CONTROLS: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def context_of(scope: str) -> str:
    """The context of a checked name."""
    return scope[: scope.find(":", 1) + 1] if scope.startswith(":.") else ""


def bare(scope: str) -> str:
    """A checked name without its context. Empty for a context."""
    return scope[len(context_of(scope)) :]


def qualified(name: str, context: str = "") -> str:
    """The one spelling of a name. A name without a context of its own is in `context`."""
    if not name.startswith(":."):
        return context + name
    while name == ":." or name.startswith(":.:"):
        name = name[3:]
    return f"{name}:" if name.startswith(":.") and not context_of(name) else name


def checked_scope(name: str, context: str = "") -> str:
    """Like `qualified`. Raises RegistryError."""
    if len(name) > MAX_LENGTH or len(scope := qualified(name, context)) > MAX_LENGTH:
        raise RegistryError(Code.INVALID_SUBJECT, f"A subject has at most {MAX_LENGTH} characters.")
    if _CONTROLS.search(scope) or bare(scope) in ("__GLOBAL", "__EMPTY") or scope.startswith(ANY_CONTEXT):
        raise RegistryError(Code.INVALID_SUBJECT, f"The subject {name!a} is not valid.")
    return scope


def checked_subject(name: str, context: str = "") -> str:
    """Like `checked_scope`, for a name that can have versions."""
    subject = checked_scope(name, context)
    if not bare(subject) or context_of(subject) == GLOBAL:
        raise RegistryError(Code.INVALID_SUBJECT, f"The subject {name!a} is not valid.")
    return subject
