"""The groups of a topic, for `kraft topics describe`."""

from collections.abc import Iterator

from msgspec.structs import astuple, replace

from cli.commands.clients.group_views import lag_cell, lag_time_cell, members_cell, note_cell, state_cell
from cli.commands.clients.observing import observed
from cli.frame.invocation import Invocation
from cli.terminal.tables import Block, Heading, Table
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.groups.progress import GroupDetails, within_topic
from kraft.admin.operations.topics.listing import TopicDetail
from kraft.admin.operations.topics.lookup import require_topics
from kraft.admin.operations.visibility import hidden_groups


class TopicWithGroups(TopicDetail, frozen=True, kw_only=True):
    """A topic, and its groups with their lag in this topic."""

    groups: tuple[GroupDetails, ...] = ()


async def with_groups(session: Invocation, topic: TopicDetail, observe_ms: int) -> TopicWithGroups:
    """Add the groups. A failure to list the groups is a gap."""
    name = topic.summary.name
    groups = list[GroupDetails]()
    try:
        listed = await list_groups(session.target, topics=await require_topics(session.target, [name]))
        consumers = (group for group in listed.groups if not group.remembers_replays)
        own = [within_topic(group, name) for group in consumers if name in group.topics]
        groups = await observed(session, own, observe_ms)
        gaps = await hidden_groups(session.target) + listed.gaps
    except OperationError as error:
        gaps = (f"the groups are unknown: {error.reason}",)
    described = TopicWithGroups(*astuple(topic), groups=tuple(groups))
    return replace(described, gaps=tuple(dict.fromkeys(topic.gaps + gaps)))


def groups_section(topic: TopicWithGroups) -> Iterator[Block]:
    """A row for each group, if the topic has groups."""
    rows = [
        (
            group.group_id,
            state_cell(group),
            members_cell(group),
            lag_cell(group),
            lag_time_cell(group),
            note_cell(group),
        )
        for group in topic.groups
    ]
    if rows:
        yield Heading("Groups")
        yield Table(("group", "state", "members", "lag", "lag time", "note"), rows, optional=("members",))
