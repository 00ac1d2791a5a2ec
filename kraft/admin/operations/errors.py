"""The failure of an operation: its kind, its reason, and the next step."""

import errno
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shell_words import shell_safe
from kraft.client.connections import failure_reason
from kraft.client.errors import SecurityError, SettingsError
from kraft.sdk.errors import DENIED, ClientError, OpenTransactionError, UsageError
from kraft.sdk.schemas.errors import NoRegistryError, RegistryError
from kraft.sdk.settings import ClientSettings


class FailureKind(StrEnum):
    """The class of a failure, which decides the exit status and the HTTP status."""

    INVALID = "invalid"
    """The caller's input is wrong. Nothing was changed."""
    NOT_FOUND = "not_found"
    CONFLICT = "conflict"
    """The cluster's state forbids the change: a name is taken, a group is active, or a plan is stale."""
    REFUSED = "refused"
    """The cluster has refused the request for another reason."""
    DENIED = "denied"
    """TLS, the login or an ACL has failed."""
    UNSUPPORTED = "unsupported"
    UNAVAILABLE = "unavailable"
    """A broker, a leader or the quorum did not respond."""
    DECLINED = "declined"
    """A confirmation was not given. Nothing was changed."""


class OperationError(Exception):
    """A failed operation. `reason` is a clause without a full stop, and `next_step` is a sentence."""

    def __init__(
        self, kind: FailureKind, reason: str, next_step: str = "", code: ErrorCode | None = None
    ) -> None:
        super().__init__(kind, reason, next_step, code)
        self.kind = kind
        self.reason = reason
        self.next_step = next_step
        self.code = code

    def __str__(self) -> str:
        return f"{self.reason.rstrip('.')}. {self.next_step}" if self.next_step else self.reason


FAILURES: Final = (OperationError, KafkaError, OSError, UnicodeError)
"""The exceptions that `explain_failure` understands. Any other exception is a bug."""

_SEE_CLUSTER: Final = "See `kraft cluster` and the brokers' logs."
_NO_QUORUM: Final = "A change may still take effect. Check the controllers' quorum with `kraft cluster`."
UNSUPPORTED: Final = "the cluster does not support"
"""Begins the reason for a missing feature. The doctor tells such gaps from failures by these words."""
_NOT_SERVED: Final = "Use a cluster that supports this request."
_CODES: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: (FailureKind.NOT_FOUND, "See `kraft topics list`."),
    ErrorCode.UNKNOWN_TOPIC_ID: (FailureKind.NOT_FOUND, "See `kraft topics list`."),
    ErrorCode.GROUP_ID_NOT_FOUND: (FailureKind.NOT_FOUND, "See `kraft groups list`."),
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: (FailureKind.NOT_FOUND, "See `kraft transactions list`."),
    ErrorCode.TOPIC_ALREADY_EXISTS: (FailureKind.CONFLICT, "Choose another name, or delete the topic first."),
    ErrorCode.NON_EMPTY_GROUP: (FailureKind.CONFLICT, "Stop the group's consumers first."),
    ErrorCode.REASSIGNMENT_IN_PROGRESS: (FailureKind.CONFLICT, "See `kraft reassign status`."),
    ErrorCode.INVALID_TOPIC_EXCEPTION: (FailureKind.REFUSED, "Choose another name."),
    ErrorCode.INVALID_PARTITIONS: (FailureKind.REFUSED, "Correct --partitions."),
    ErrorCode.INVALID_REPLICATION_FACTOR: (
        FailureKind.REFUSED,
        "Correct --replication-factor, or start more nodes.",
    ),
    ErrorCode.INVALID_CONFIG: (FailureKind.REFUSED, "Correct the setting's name or its value."),
    ErrorCode.UNSUPPORTED_VERSION: (FailureKind.UNSUPPORTED, _NOT_SERVED),
    ErrorCode.SECURITY_DISABLED: (FailureKind.UNSUPPORTED, _NOT_SERVED),
    ErrorCode.NOT_CONTROLLER: (FailureKind.UNAVAILABLE, _NO_QUORUM),
    ErrorCode.REQUEST_TIMED_OUT: (FailureKind.UNAVAILABLE, _NO_QUORUM),
    **dict.fromkeys(
        DENIED, (FailureKind.DENIED, "Ask the cluster's operator for an ACL that allows this request.")
    ),
}
_GUARDED: Final = {
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: ("cluster", "--cluster"),
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: ("topic", "--topic NAME"),
    ErrorCode.GROUP_AUTHORIZATION_FAILED: ("group", "--group NAME"),
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: ("transactional id", "--transactional-id NAME"),
}
_BROKERS_DENIAL: Final = re.compile(r"(?s)(^|: )(Request |[^:']*[Aa]uthoriz).*")


def invalid(reason: str, next_step: str = "", code: ErrorCode | None = None) -> OperationError:
    """The error for a mistake in the caller's input. A `code` marks input that a broker would refuse."""
    return OperationError(FailureKind.INVALID, reason, next_step, code)


def stale_plan(subject: str) -> OperationError:
    """The error for a plan that would overwrite or delete a value which nobody has seen in the preview."""
    reason = f"{subject} has changed since the preview"
    return OperationError(FailureKind.CONFLICT, reason, "Make a new preview.")


def unusable(what: str, error: Exception, advice: str) -> OperationError:
    """The error for a schema that does not load. A missing library has its own advice."""
    return invalid(f"cannot use {what}: {error}", "" if isinstance(error.__cause__, ImportError) else advice)


def not_found(noun: str, name: str, known: Iterable[str], next_step: str = "") -> OperationError:
    """The error for an unknown name. Suggests the nearest `known` name, or else `next_step`."""
    advice = suggestion(name, known) or next_step or shell_safe(t"See `kraft {noun}s list`.")
    return OperationError(FailureKind.NOT_FOUND, f"{noun} {name!r} does not exist", advice)


def suggestion(name: str, known: Iterable[str]) -> str:
    """`Did you mean 'orders'?`, or an empty text if no known name is near."""
    from difflib import get_close_matches

    spellings = {known_name.lower(): known_name for known_name in known if known_name != name}
    return "".join(
        f"Did you mean {spellings[near]!r}?" for near in get_close_matches(name.lower(), spellings, 1)
    )


def refusal(
    error_code: int, message: str | None = None, next_step: str = "", *, needs: str = ""
) -> OperationError:
    """The error for a response's error code and message. `needs` is the operation that ACLs must allow."""
    try:
        code = ErrorCode(error_code)
    except ValueError:
        return OperationError(
            FailureKind.REFUSED, f"{message or 'refused'} (error {error_code})", _SEE_CLUSTER
        )
    if needs and code in _GUARDED:
        return denial(code, needs, message)
    usual = FailureKind.UNAVAILABLE if code.retriable else FailureKind.REFUSED
    kind, advice = _CODES.get(code, (usual, _SEE_CLUSTER))
    reason = (message or "the broker refused the request").rstrip(".")
    return OperationError(kind, f"{reason} ({code.name})", next_step or advice, code)


def denial(code: ErrorCode, operation: str, message: str | None = None) -> OperationError:
    """The error that names a missing permission. The broker's own words for a denial name none."""
    resource, flag = _GUARDED[code]
    preface = _BROKERS_DENIAL.sub("", message or "").rstrip(".")
    operation = preface.partition(" also needs ")[2] or operation
    reason = f"{preface}{': ' if preface else ''}you lack {operation} on the {resource} ({code.name})"
    grant = shell_safe(
        t"kraft acls create --principal USER --operation {operation.lower().replace('_', '-')} {flag.split()}"
    )
    return OperationError(
        FailureKind.DENIED, reason, f"Ask the cluster's operator for an ACL: `{grant}`.", code
    )


def check(error_code: int, message: str | None = None, next_step: str = "", *, needs: str = "") -> None:
    """Raise the `refusal` of an error code other than NONE."""
    if error_code:
        raise refusal(error_code, message, next_step, needs=needs)


def explain_failure(error: Exception) -> OperationError:
    """Translate one of FAILURES. The SDK's messages have their next step already."""
    match error:
        case OperationError():
            return error
        case SettingsError() | UsageError():
            return invalid(_dotted(error.message))
        case SecurityError():
            return OperationError(FailureKind.DENIED, _dotted(error.message), code=error.code)
        case RegistryError():
            return _of_registry(error)
        case OpenTransactionError():
            message = error.message.removeprefix("Cannot read to the end: ")
            message = message.replace("stable_only=True", "--stable-only")
            return OperationError(FailureKind.UNAVAILABLE, message, code=error.code)
        case ClientError():
            return OperationError(refusal(error.code).kind, error.message, code=error.code)
        case KafkaError():
            return refusal(error.code, error.message)
        case UnicodeError():
            return invalid(str(error), "Check the names for invalid characters.")
        case OSError(errno=errno.ENOSPC | errno.EDQUOT):
            return OperationError(
                FailureKind.REFUSED, failure_reason(error), "Free some space on this machine."
            )
        case OSError(filename=path) if path is not None:
            return invalid(f"{path}: {failure_reason(error)}", "Check the path and its permissions.")
    return OperationError(FailureKind.UNAVAILABLE, failure_reason(error), _SEE_CLUSTER)


def _of_registry(error: RegistryError) -> OperationError:
    match error:
        case NoRegistryError():
            advice = "Pass -X schema.registry.url=URL, or store that setting in a context."
            return invalid("no schema registry is set, and only kraft-node since 0.9.0 has its own", advice)
        case RegistryError(error_code=42201 | 42208 | 42209):  # an invalid schema, subject or size
            return invalid(error.message.partition("HTTP 422 ")[2] or error.message)
    kind = {403: FailureKind.DENIED, 409: FailureKind.CONFLICT}.get(error.status, FailureKind.REFUSED)
    return OperationError(kind, error.message, code=error.code)


def _dotted(message: str) -> str:
    """Spell the SDK's keywords as the keys of a properties file."""
    keywords = "|".join(ClientSettings.__annotations__)
    return re.sub(rf"(?<!\S)({keywords})\b", lambda found: found[0].replace("_", "."), message)


@contextmanager
def translated() -> Iterator[None]:
    """Raise the failures of the SDK and of connections as OperationError."""
    try:
        yield
    except (KafkaError, OSError, UnicodeError) as error:
        raise explain_failure(error) from error
