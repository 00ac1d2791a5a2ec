"""Lets a pattern stand for the names of a parameter, and runs a command for each of several names."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.terminal.documents import OutputFormat
from cli.terminal.tables import Block, Heading, Table
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.name_patterns import is_pattern, matching
from kraft.admin.operations.topics.lookup import fetch_topics, is_internal
from kraft.admin.operations.visibility import hidden_groups, hidden_topics


class NameKind(NamedTuple):
    """Marks a parameter in its `Annotated`, so that the parameter takes patterns. `known` lists the names.

    A list arrives with its patterns replaced. For a single name, the command runs `for_each` match.
    """

    noun: str
    known: Callable[[Invocation], Awaitable[Collection[str]]]
    needs_cluster: bool = True

    async def expand(self, session: Invocation, words: Sequence[str], *, required: bool = True) -> list[str]:
        """The names that the words stand for. After a preview in `kraft top`, the previewed names."""
        if not any(map(is_pattern, words)):
            return list(words)
        if self.needs_cluster:
            await session.connect()
        names = matching(self.noun, words, await self.known(session), required=required)
        return session.previewed(names, key=f"{self.noun} {words}")


async def _topics(session: Invocation) -> set[str]:
    session.warn(*await hidden_topics(session.target))
    return {topic.name for topic in await fetch_topics(session.target) if not is_internal(topic)}


async def _groups(session: Invocation) -> set[str]:
    from kraft.admin.operations.groups.listing import list_groups

    found = await list_groups(session.target, lag=False)
    session.warn(*await hidden_groups(session.target), *found.gaps)
    return {group.group_id for group in found.groups}


TOPICS: Final = NameKind("topic", _topics)
GROUPS: Final = NameKind("group", _groups)


async def for_each(
    session: Invocation, names: Sequence[str], command: Callable[[Invocation, str], Awaitable[int | None]]
) -> int:
    """Run a command for each name on a connected session, and return the highest exit status.

    1. Unless the run is a preview, every name is previewed in silence. A mistake thus changes nothing.
    2. The user is asked once, for all changes.
    3. The previewed plans are carried out. As JSON or YAML, the results are a list.
    """
    warned: set[str] = set()
    if session.may_change:
        rehearsals = [_Part(session, name, warned, is_rehearsal=True) for name in names]
        for part in rehearsals:
            await part.run(command)
        intents = {action: impact for part in rehearsals for action, impact in part.intents.items()}
        if intents:
            _ask_once(session, intents)
    status = 0
    results = list[object]()
    for name in names:
        part = _Part(session, name, warned, is_rehearsal=False)
        status = max(status, await part.run(command))
        results += part.results
    session.show(results, list)
    return status


def _ask_once(session: Invocation, intents: Mapping[str, Impact]) -> None:
    impact = max(intents.values())
    (action, *others) = intents
    if others and session.asks(impact):
        for intent in intents:
            session.note(f"  {intent}")
    session.proceeds(f"make these {len(intents):,} changes" if others else action, impact)


class _Part(Invocation):
    """The run of a command for one of several names, on the connection of the `whole` command."""

    def __init__(self, whole: Invocation, name: str, warned: set[str], *, is_rehearsal: bool) -> None:
        vars(self).update(vars(whole))
        self.results: list[object] = []
        self.finished = {}
        self._whole = whole
        self._name = name
        self._warned = warned
        self._is_rehearsal = is_rehearsal
        if is_rehearsal:
            self.is_preview = True
            self.intents = {}

    async def run(self, command: Callable[[Invocation, str], Awaitable[int | None]]) -> int:
        try:
            return await command(self, self._name) or 0
        except OperationError as error:
            if self._name not in error.reason:
                error.reason = f"{self._name}: {error.reason}"
            raise
        finally:
            for key, change in self.finished.items():
                self._whole.done(change, key=f"{self._name} {key}")

    def show(
        self, value: object, view: Callable[[], Iterable[Block]], names: Iterable[object] | None = None
    ) -> None:
        if self._is_rehearsal:
            return
        if self.output in (OutputFormat.JSON, OutputFormat.YAML):
            self.results.append(value)
            return
        blocks = list(view())
        if any(isinstance(block, Table) for block in blocks):
            blocks = [*([Heading(self._name)] if isinstance(blocks[0], Table) else []), *blocks, ""]
        super().show(value, lambda: blocks, names)

    def note(self, text: str) -> None:
        if not self._is_rehearsal:
            super().note(text)

    def warn(self, *reasons: str) -> None:
        super().warn(*(reason for reason in reasons if reason not in self._warned))
        self._warned.update(reasons)

    def previewed[Plan](self, fresh: Plan, *, key: str = "") -> Plan:
        return super().previewed(fresh, key=f"{self._name}\n{key}")
