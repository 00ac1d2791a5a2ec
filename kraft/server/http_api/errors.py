"""Failures in the shape of Confluent's REST Proxy. The HTTP status is a code's first three digits."""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.connections import failure_reason
from kraft.client.errors import OutcomeUnknownError
from kraft.process.http_requests import HttpRefusalError

_LONGEST_MESSAGE: Final = 1000


class RestCode(IntEnum):
    """The codes that say more than their status."""

    REFUSED_BY_KAFKA = 40002
    NO_LOGIN = 40101
    DENIED = 40301
    NO_TOPIC = 40401
    NO_PARTITION = 40402
    NO_INSTANCE = 40403
    OTHER_FORMAT = 40601
    UNDECODABLE = 40801
    INSTANCE_EXISTS = 40902
    ILLEGAL_STATE = 40903
    LOCK_LOST = 40910
    OFFSET_OUT_OF_RANGE = 41601
    NO_KEY_SCHEMA = 42201
    NO_VALUE_SCHEMA = 42202
    MISFIT = 42203
    BAD_CONSUMER_CONFIG = 42204
    BAD_SCHEMA = 42205
    KAFKA_ERROR = 50002
    RETRIABLE = 50003


class RestFailure(msgspec.Struct, frozen=True):
    """The reason why a request has failed."""

    error_code: int
    message: str


class RestError(HttpRefusalError):
    """A refusal with a `RestCode`, or with a plain status as its code."""

    def __init__(self, code: int, message: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(status_of(code), message, headers)
        self.code = int(code)


FAILURES: Final = (HttpRefusalError, KafkaError, OSError)
"""The exceptions that are no bugs."""

_OF_STATUS: Final = {401: RestCode.NO_LOGIN, 403: RestCode.DENIED}
_OF_KAFKA: Final = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: RestCode.DENIED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: RestCode.DENIED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: RestCode.DENIED,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: RestCode.NO_TOPIC,
    ErrorCode.INVALID_RECORD_STATE: RestCode.LOCK_LOST,
    ErrorCode.UNKNOWN_SERVER_ERROR: RestCode.KAFKA_ERROR,
}


def status_of(code: int) -> int:
    """The HTTP status of an error code."""
    return int(f"{code:d}"[:3])


def busy(reason: str, seconds: int = 1) -> RestError:
    """The refusal at a limit that passes."""
    return RestError(429, f"{reason}. Try again later.", {"Retry-After": str(seconds)})


def failure_of(error: BaseException) -> RestFailure:
    """The body for one of FAILURES: one line, which may quote any input."""
    code: int
    text = str(error)
    match error:
        case RestError():
            code = error.code
        case HttpRefusalError():
            code = _OF_STATUS.get(error.status, error.status)
        case OutcomeUnknownError():
            code = RestCode.RETRIABLE
        case KafkaError():
            other = RestCode.RETRIABLE if error.code.retriable else RestCode.REFUSED_BY_KAFKA
            code = _OF_KAFKA.get(error.code, other)
        case _:
            code = RestCode.RETRIABLE
            text = f"The cluster does not answer: {failure_reason(error)}."
    return RestFailure(int(code), " ".join(text[:_LONGEST_MESSAGE].encode(errors="replace").decode().split()))
