"""Errors that callers must handle differently."""

from kafkawire.errors import ErrorCode, KafkaError

REPLACED = "a new cluster has replaced the client's cluster"


def replaced(subject: str) -> KafkaError:
    """The error of a record that was made for a cluster that a new cluster has replaced."""
    return KafkaError(ErrorCode.INCONSISTENT_CLUSTER_ID, f"{subject}: {REPLACED}")


def closed() -> KafkaError:
    """The error of a record whose producer was closed before the record was stored."""
    return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "the producer is closed")


class OutcomeUnknownError(KafkaError):
    """A request was sent, and the client cannot find out whether it was executed."""


class FatalTransactionError(KafkaError):
    """The producer must be closed: it was fenced, or may not use its transactional id."""


class AbortableTransactionError(KafkaError):
    """The transaction cannot be committed. The producer can continue after `abort`."""


class TruncatedError(KafkaError):
    """An unclean election has removed records that the consumer had read (KIP-320).

    The logs differ from `diverging_offset` on; -1 means that the leader does not know the offset.
    """

    def __init__(self, message: str, diverging_offset: int) -> None:
        super().__init__(ErrorCode.OFFSET_OUT_OF_RANGE, message)
        self.diverging_offset = diverging_offset


class SecurityError(KafkaError):
    """TLS or the SASL login has failed, or an ACL denies a request. Retrying does not help."""

    def __init__(self, message: str, code: ErrorCode = ErrorCode.SASL_AUTHENTICATION_FAILED) -> None:
        super().__init__(code, message)
        self.args = (self.message, code)

    def __str__(self) -> str:
        return self.message


class LoginDelayError(ConnectionError):
    """A broker has refused a login for a reason that passes within seconds."""


class LoginRateError(LoginDelayError):
    """A broker has refused a login without judging it, because too many clients connect at once."""


class SettingsError(KafkaError, ValueError):
    """A setting is unknown, has an invalid value, or contradicts another setting."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.INVALID_CONFIG, message)
        self.args = (self.message,)

    def __str__(self) -> str:
        return self.message
