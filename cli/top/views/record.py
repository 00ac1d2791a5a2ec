"""One record with its key, headers and value."""

from collections.abc import Iterator
from typing import Final

from textual.strip import Strip

from cli.commands.records.rendering import RecordLayout, header_lines
from cli.terminal.tables import Styled
from cli.top.drawing.lines import BLANK, folded, line
from cli.top.views.base import CommandDraft, KeyAction, Navigator, TextView, draft, facts
from cli.top.views.search_words import SearchWords
from kraft.admin.operations.records.decoding.values import DecodedValue
from kraft.admin.operations.records.search import FoundRecord, read_record
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.units import format_size, format_time

MAX_TEXT: Final = 100_000
"""Characters of a key or a value that are shown. All headers together have the same limit."""
REPLAY_ADVICE: Final = "Without --to, dead letters return to their origin. A preview comes first."


def replay_action(go: Navigator, record: FoundRecord) -> KeyAction:
    """The key that sends one record again."""
    return KeyAction("r", "replay", lambda: go.propose(replay_draft(record, _range(record)), REPLAY_ADVICE))


def replay_draft(record: FoundRecord, flags: str) -> CommandDraft:
    """A replay of records like this one: to their origin, or else into the same topic."""
    destination = "" if record.origin else f"--to={record.topic} "
    return draft("replay", record.topic, flags=destination + flags)


class RecordView(TextView):
    """Shows the cut record of a table's row, until the whole record has been read."""

    def __init__(self, navigator: Navigator, record: FoundRecord, search: SearchWords) -> None:
        super().__init__(navigator, f"{record.partition}@{record.offset}")
        self._record = record
        self._search = search
        self._drawn_width: int | None = None

    async def load(self) -> None:
        """Read the whole record."""
        cut = self._record
        query = self._search.query(self._record.topic)
        self._record = await read_record(
            self.navigator.target,
            cut.topic,
            cut.partition,
            cut.offset,
            query.key_decoding,
            query.value_decoding,
        )
        self._drawn_width = None

    def draw(self, width: int, height: int) -> list[Strip]:
        """Long lines are folded."""
        if width != self._drawn_width:
            self.pane.content = list(_record_lines(self._record, width))
            self._drawn_width = width
        return super().draw(width, height)

    def actions(self) -> Iterator[KeyAction]:
        """Replay and save."""
        yield replay_action(self.navigator, self._record)
        save = draft("consume", self._record.topic, flags=f"{_range(self._record)}--file ")
        yield KeyAction("w", "save", lambda: self.navigator.propose(save, "A file, such as record.jsonl"))


def _range(record: FoundRecord) -> str:
    return f"--partition {record.partition} --from {record.offset} --until {record.offset + 1} "


def _record_lines(record: FoundRecord, width: int) -> Iterator[Strip | str]:
    time = format_time(record.timestamp) if record.timestamp >= 0 else None
    yield from facts({"partition": record.partition, "offset": record.offset, "time": time}, width)
    yield from _section("Key", record.key, width)
    if record.headers:
        yield from (BLANK, line(Styled("Headers", "bold")))
        yield from folded(shortened("\n".join(header_lines(record)), MAX_TEXT), width)
    yield from _section("Value", record.value, width)


def _section(title: str, value: DecodedValue, width: int) -> Iterator[Strip | str]:
    schema = "" if value.schema_id is None else f", schema {value.schema_id}"
    yield BLANK
    yield line(Styled(title, "bold"), Styled(f"  {value.format}{schema}, {format_size(value.size)}", "dim"))
    yield from folded(RecordLayout(None, styled=True, pretty=True).value(value.cut(MAX_TEXT)), width)
