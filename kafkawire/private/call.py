"""The declaration of a private call. Argument and reply are structs, and travel as JSON.

Unknown fields are ignored, so a later release may add fields that have a default.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.errors import ErrorCode, KafkaError

MAX_ARGUMENT_BYTES: Final = 256 * 1024


class Nothing(msgspec.Struct, frozen=True):
    """An argument or a reply without data."""


class PrivateCall[A, R](msgspec.Struct, frozen=True):
    """A call, and the operation on the cluster that the caller needs.

    The argument of a call that `changes` something goes to the audit log; `audited` removes its secrets. A
    call may arrive twice, since brokers send it again after a lost reply. A call that `is_checked_by_handler`
    needs rights on its groups or subjects instead. An argument that `is_preview` is no change.
    An argument that `is_poll` waits for an earlier change.
    """

    name: str
    argument: type[A]
    reply: type[R]
    needs: AclOperation
    changes: bool
    is_checked_by_handler: bool = False
    audited: Callable[[A], A] | None = None
    max_argument_bytes: int = MAX_ARGUMENT_BYTES
    is_preview: Callable[[A], bool] | None = None
    is_poll: Callable[[A], bool] | None = None

    def decode_argument(self, data: bytes) -> A:
        """Raises KafkaError(INVALID_REQUEST)."""
        return self._decode(data, self.argument)

    def decode_reply(self, data: bytes) -> R:
        """Raises KafkaError(INVALID_REQUEST)."""
        return self._decode(data, self.reply)

    def _decode[T](self, data: bytes, expected: type[T]) -> T:
        try:
            return msgspec.json.decode(data, type=expected)
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"{self.name}: {str(error)[:200]}") from None
