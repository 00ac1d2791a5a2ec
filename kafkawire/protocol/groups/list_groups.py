"""The messages of ListGroups (key 16)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class ListGroupsRequest(Message):
    """Lists the groups that a broker coordinates."""

    states_filter: Annotated[list[str], Since(4)] = []
    types_filter: Annotated[list[str], Since(5)] = []


class ListGroupsResponse(Message):
    """The groups that match the filters."""

    class ListedGroup(Message):
        group_id: str = ""
        protocol_type: str = ""
        group_state: Annotated[str, Since(4)] = ""
        group_type: Annotated[str, Since(5)] = ""

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    error_code: Int16 = 0
    groups: list[ListedGroup] = []
