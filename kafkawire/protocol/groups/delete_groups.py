"""The messages of DeleteGroups (key 42)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class DeleteGroupsRequest(Message):
    """Deletes empty groups."""

    groups_names: list[str] = []


class DeleteGroupsResponse(Message):
    """The error code of each group."""

    class DeletableGroupResult(Message):
        group_id: str = ""
        error_code: Int16 = 0
        error_message: Annotated[str | None, Since(3)] = None

    throttle_time_ms: Int32 = 0
    results: list[DeletableGroupResult] = []
