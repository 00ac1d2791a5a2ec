"""The messages of DeleteGroups (key 42)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class DeleteGroupsRequest(Message):
    """Deletes empty groups."""

    groups_names: list[str] = []


class DeleteGroupsResponse(Message):
    """The error code of each group."""

    class DeletableGroupResult(Message):
        group_id: str = ""
        error_code: Int16 = 0

    throttle_time_ms: Int32 = 0
    results: list[DeletableGroupResult] = []
