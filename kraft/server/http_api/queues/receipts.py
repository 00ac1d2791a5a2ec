"""The receipt of a task, and the result of finishing the task.

A receipt is no secret and has no signature: its fields allow nothing that the Kafka port would refuse.
"""

import base64
from enum import IntEnum
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import Meta

from kraft.client.sharing.priorities import fetcher_id, rank, split_priority
from kraft.server.http_api.errors import RestCode, RestError, failure_of

TopicName = Annotated[str, Meta(min_length=1, max_length=249)]
_Int32 = Annotated[int, Meta(ge=-1, lt=2**31)]
_ENCODER: Final = msgspec.msgpack.Encoder(uuid_format="bytes")


class TaskVerb(IntEnum):
    """A caller's word on a task, with the number of its acknowledgement type."""

    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class TaskReceipt(msgspec.Struct, frozen=True, array_like=True):
    """One delivery. The last three fields make a claim; see `Delivery`."""

    holder: _Int32
    member_id: Annotated[str, Meta(max_length=36)]
    queue: str
    topic: TopicName
    topic_id: UUID
    partition: _Int32
    offset: Annotated[int, Meta(ge=0, lt=2**62)]
    count: Annotated[int, Meta(ge=1, lt=2**15)]
    batch_epoch: _Int32
    lock_epoch: _Int32

    @property
    def lock_owner(self) -> str:
        """The member id by which the leader knows the lock."""
        return fetcher_id(self.member_id, rank_of(self.topic))

    def text(self) -> str:
        """The form for callers."""
        return base64.urlsafe_b64encode(_ENCODER.encode(self)).decode().rstrip("=")


def rank_of(topic: str) -> int:
    """The topic's rank in each member. The name alone decides, so that any broker finds a lock's owner."""
    return rank(split_priority(topic)[1])


def parse_receipt(text: str) -> TaskReceipt:
    """Raises RestError."""
    try:
        return msgspec.msgpack.decode(base64.urlsafe_b64decode(f"{text}=="), type=TaskReceipt)
    except ValueError, msgspec.DecodeError, RecursionError:
        raise RestError(422, f"{text[:40]!r} is not a task receipt.") from None


class TaskResult(msgspec.Struct, frozen=True):
    """The result for one receipt. Both fields are null after a success."""

    error_code: int | None = None
    message: str | None = None


def failed(error: BaseException) -> TaskResult:
    """The result for one of FAILURES."""
    failure = failure_of(error)
    return TaskResult(failure.error_code, failure.message)


DONE: Final = TaskResult()
LOST: Final = TaskResult(int(RestCode.LOCK_LOST), "The lock has expired. Another worker may get the task.")
