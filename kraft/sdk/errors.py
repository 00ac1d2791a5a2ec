"""The SDK's exceptions. Each is a KafkaError whose message says what failed and what to do."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, ClassVar

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.connections import CONNECTION_FAILURES, failure_reason
from kraft.client.errors import OutcomeUnknownError, SecurityError
from kraft.client.security.options import NoCredentialsError

CLOSED = "The client is closed. Use the client inside its `with` block, or connect again."
FORKED = (
    "The client was opened before this process was forked. Connect again in the child process, or pass "
    "lazy=True to connect(). Readers and transactions always stay with the parent."
)


class ClientError(KafkaError):
    """The base of the SDK's own exceptions. The class determines the error code."""

    CODE: ClassVar[ErrorCode] = ErrorCode.UNKNOWN_SERVER_ERROR

    def __init__(self, message: str) -> None:
        super().__init__(self.CODE, message)
        self.args = (self.message,)

    def __str__(self) -> str:
        return self.message


class UsageError(ClientError, ValueError):
    """An argument is wrong, or a call is not possible in this state. Nothing was sent."""

    CODE = ErrorCode.INVALID_REQUEST


class SerializationError(ClientError, ValueError):
    """A key or value does not fit the topic's type, or its serializer raised. The record was not sent."""

    CODE = ErrorCode.INVALID_RECORD


class DeserializationError(ClientError, ValueError):
    """A stored key or value does not fit the topic's type. `topic`, `partition` and `offset` locate it."""

    CODE = ErrorCode.INVALID_RECORD

    def __init__(
        self, message: str, topic: str | None = None, partition: int | None = None, offset: int | None = None
    ) -> None:
        super().__init__(message)
        self.topic = topic
        self.partition = partition
        self.offset = offset


class RecordTooLargeError(ClientError):
    """A record exceeds the topic's `max.message.bytes` or the client's buffer. The record is not stored."""

    CODE = ErrorCode.MESSAGE_TOO_LARGE


class BufferFullError(ClientError):
    """The send buffer stayed full for `max_block_ms`. The record was not sent."""

    CODE = ErrorCode.REQUEST_TIMED_OUT


class ClientClosedError(ClientError):
    """The client is not open, or belongs to another event loop or to the parent of a forked process."""


class UnknownTopicError(ClientError):
    """The topic or partition does not exist."""

    CODE = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


class TopicExistsError(ClientError):
    """The topic to create exists already."""

    CODE = ErrorCode.TOPIC_ALREADY_EXISTS


class CommitFailedError(ClientError):
    """Progress was not stored: a reader has lost its partitions, or a queue has lost the locks of tasks."""

    CODE = ErrorCode.ILLEGAL_GENERATION


class HandlerError(ClientError):
    """`record` has failed in its last attempt, and is not committed. `__cause__` is the handler's error."""

    def __init__(self, message: str, record: Any = None) -> None:
        super().__init__(message)
        self.record = record


class HandlerTimeoutError(HandlerError):
    """A handler has not finished a record within its timeout."""


class ReplyTimeoutError(ClientError):
    """A request got no reply within its timeout. The request may still be handled."""

    CODE = ErrorCode.REQUEST_TIMED_OUT


class TransactionAbortedError(ClientError):
    """No record of the transaction is visible. Repeating the transaction is safe."""

    CODE = ErrorCode.TRANSACTION_ABORTABLE


class OpenTransactionError(ClientError):
    """A read cannot reach the end, because a transaction stays open, or is the caller's own."""

    CODE = ErrorCode.REQUEST_TIMED_OUT

    def __init__(self, message: str, reason: str | None = None) -> None:
        super().__init__(message)
        self.reason = reason or message  # the message without its advice


class ProducerFencedError(ClientError):
    """Another client has taken over the `transactional_id`, or a transaction with that id has timed out."""

    CODE = ErrorCode.PRODUCER_FENCED


class UnreachableError(ClientError):
    """No broker responded in time."""

    CODE = ErrorCode.NETWORK_EXCEPTION


_TOO_LARGE = "Send a smaller record, set compression_type, or raise the topic's max.message.bytes."
_ADVICE: dict[ErrorCode, tuple[type[ClientError], str]] = {
    ErrorCode.MESSAGE_TOO_LARGE: (RecordTooLargeError, _TOO_LARGE),
    ErrorCode.RECORD_LIST_TOO_LARGE: (RecordTooLargeError, _TOO_LARGE),
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: (UnknownTopicError, "Check the name, or call topic.create()."),
    ErrorCode.TOPIC_ALREADY_EXISTS: (TopicExistsError, "Pass exist_ok=True to keep the existing topic."),
    ErrorCode.REQUEST_TIMED_OUT: (UnreachableError, "Check that the brokers are running, then try again."),
}
DENIED = frozenset(code for code in ErrorCode if code.name.endswith("_AUTHORIZATION_FAILED"))
_GRANTS = {
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "this request; a sender needs WRITE on its topic",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "READ on the group",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "WRITE on the id, or on the prefix of a generated id",
}


def explain(error: KafkaError, preface: str = "") -> KafkaError:
    """A new exception for a failure of the producer, which many callers may share."""
    if isinstance(error, ClientError):
        return type(error)(preface + error.message)
    if isinstance(error, OutcomeUnknownError):
        advice = "The record may be stored: sending the record again may duplicate it."
        return OutcomeUnknownError(error.code, f"{preface}{error.message.rstrip('.')}. {advice}")
    if error.code in DENIED and not isinstance(error, SecurityError):
        advice = (
            f"Ask the cluster's operator for an ACL that allows {_GRANTS.get(error.code, 'this request')}."
        )
        return SecurityError(f"{preface}{str(error).rstrip('.')}. {advice}", error.code)
    if error.code is ErrorCode.SASL_AUTHENTICATION_FAILED:
        return SecurityError(preface + error.message)
    if type(error) is not KafkaError:
        return error
    if error.code not in _ADVICE:
        return KafkaError(error.code, preface + error.message)
    kind, advice = _ADVICE[error.code]
    return kind(f"{preface}{str(error).rstrip('.')}. {advice}")


@contextmanager
def explained() -> Iterator[None]:
    """Turn failures of `kraft.client` into the SDK's exceptions. Keep user code out of the block."""
    try:
        yield
    except KafkaError as error:
        if error.code not in DENIED and (type(error) is not KafkaError or error.code not in _ADVICE):
            raise
        raise explain(error) from None
    except CONNECTION_FAILURES as error:
        if isinstance(error.__cause__, NoCredentialsError):
            raise UnreachableError(str(error.__cause__)) from error
        advice = "Check the address and security_protocol, and that the brokers are running."
        raise UnreachableError(f"{failure_reason(error).rstrip('.')}. {advice}") from error
