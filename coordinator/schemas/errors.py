"""The registry's refusals, with Confluent's error codes."""

from enum import IntEnum


class Code(IntEnum):
    """An `error_code`. Its first three digits are the HTTP status."""

    BAD_REQUEST = 400
    NO_ROUTE = 404
    WRONG_METHOD = 405
    DENIED = 40301
    NO_SUBJECT = 40401
    NO_VERSION = 40402
    NO_SCHEMA = 40403
    SUBJECT_DELETED = 40404
    SUBJECT_NOT_DELETED = 40405
    VERSION_DELETED = 40406
    VERSION_NOT_DELETED = 40407
    NO_CONFIG = 40408
    NO_MODE = 40409
    INCOMPATIBLE = 40901
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCED = 42206
    ID_MISMATCH = 42207
    INVALID_SUBJECT = 42208
    TOO_LARGE = 42209
    CONTEXT_NOT_EMPTY = 42211
    STORE = 50001
    TIMEOUT = 50002
    NO_LEADER = 50004


class RegistryError(Exception):
    """A request is refused."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
