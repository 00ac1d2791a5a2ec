"""The names of subjects and contexts. A scope is a subject or a context."""

import re

from kraft.admin.operations.errors import invalid
from kraft.sdk.schemas.api import DEFAULT_CONTEXT, SchemaReference, context_of, in_context_of


def check_subject(name: str) -> None:
    """Raise OperationError for a name that would turn a request's path into another path."""
    if name in ("", ".", ".."):
        raise invalid(f"{name!r} is not a subject", "Name a subject, such as orders-value.")


def is_context(scope: str) -> bool:
    """Whether a scope is a context, such as `:.eu:`."""
    return context_of(scope) == scope


def listed_name(scope: str) -> str:
    """The spelling in a registry's lists, where no subject names the default context."""
    return scope.removeprefix(DEFAULT_CONTEXT) or scope


def topic_of(subject: str) -> str:
    """The topic whose ACLs cover a subject in the cluster's registry."""
    return re.sub(r"\A(:\.:)*(:\.[^:]*:)?|(?<=.)-(key|value)\Z", "", subject)


def referenced_subject(user: str, reference: SchemaReference) -> str:
    """The full name of the subject to which a schema of `user` refers."""
    return listed_name(in_context_of(user, reference.subject))
