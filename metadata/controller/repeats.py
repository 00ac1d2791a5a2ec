"""Gives a repeated command its first result.

A node sends a command again when it has lost the link, or when the controller was replaced before it replied.
The first attempt may have been committed, wholly or in part. Decided anew, the creation of a topic would then
fail because the topic exists, and a deletion because the topic does not.

The rule: *a result is committed with the records that bring it about, and a committed result stands.*

1. The sender numbers its commands. All attempts have the same `CommandId`.
2. Each step also gets a `NoOpRecord` with the results that the step adds, unless the whole command has one
   step and no records. Every controller keeps the recent ones, also in its snapshots. Earlier releases ignore
   the record's field.
3. The repeat of a finished command gets the stored reply. An unfinished command is decided again, which does
   the rest of its work, and the items that had succeeded keep their results.

A reply lists its items' results in its first field. A command of several steps yields `Progress`.
"""

import zlib
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import Any, Final

import cbor2
from msgspec.structs import replace

from metadata.controller.commands.all_commands import COMMANDS, Command, Reply
from metadata.controller.decision import ITEMS_PER_STEP, Progress
from metadata.pieces import is_long
from metadata.records import CommandId, CommandOutcome, MetadataRecord, NoOpRecord
from metadata.serde import decode_record, encode_record, from_wire, load_cbor, to_wire

KEPT_FOR = 600.0
"""Seconds for which a controller keeps an outcome. A sender repeats a command only until its timeout."""
MAX_COMMANDS: Final = 10_000
MAX_BYTES: Final = 8 * 1024 * 1024
"""Limits of the outcomes that a controller keeps. The oldest commands are forgotten."""
MAX_VALUES: Final = 25 * ITEMS_PER_STEP
MAX_OUTCOME_BYTES: Final = 256 * 1024
"""Limits of one step's outcome. A larger one, such as a list of thousands of deleted ACLs, is not stored."""

_NO_OP_PREFIX: Final = encode_record(NoOpRecord())[:-1]
"""The record's type and version, without the map of its fields."""


class Outcomes:
    """The committed outcomes of the recent commands."""

    def __init__(self) -> None:
        self._by_command: OrderedDict[CommandId, list[CommandOutcome]] = OrderedDict()
        self._first_seen: dict[CommandId, float] = {}
        self._bytes = 0

    def on_committed(self, records: Iterable[bytes], now: float) -> None:
        """Keep the outcomes among these encoded records. `now` is monotonic seconds."""
        self.keep((decode_record(data) for data in records if data.startswith(_NO_OP_PREFIX)), now)

    def keep(self, records: Iterable[MetadataRecord], now: float) -> None:
        """Keep the outcomes among these records, and forget the oldest beyond the limits."""
        for record in records:
            if isinstance(record, NoOpRecord) and (outcome := record.outcome) is not None:
                self._by_command.setdefault(outcome.command, []).append(outcome)
                self._first_seen.setdefault(outcome.command, now)
                self._bytes += len(outcome.reply)
        while self._by_command:
            oldest = next(iter(self._by_command))
            is_full = len(self._by_command) > MAX_COMMANDS or self._bytes > MAX_BYTES
            if not is_full and now < self._first_seen[oldest] + KEPT_FOR:
                break
            del self._first_seen[oldest]
            self._bytes -= sum(len(repeat.reply) for repeat in self._by_command.pop(oldest))

    def records(self) -> list[NoOpRecord]:
        """The records from which `keep` restores these outcomes."""
        return [NoOpRecord(outcome) for outcomes in self._by_command.values() for outcome in outcomes]

    def attempt(self, command_id: CommandId, command: Command) -> Attempt:
        """Begin an attempt. No other attempt of the command may have uncommitted records."""
        reply_type = COMMANDS[type(command).__name__].reply
        return Attempt(command_id, reply_type, tuple(self._by_command.get(command_id, ())))


class Attempt:
    """One attempt of a command. Call `recall` until it returns False, and `record` for each step."""

    def __init__(
        self, command_id: CommandId, reply_type: type[Reply], known: Sequence[CommandOutcome]
    ) -> None:
        self._command_id = command_id
        self._reply_type = reply_type
        self._unread = list(reversed(known))
        self._earlier: dict[int, Any] = {}
        """The results of earlier attempts, by their positions in the reply."""
        self._recorded = 0
        """The results that this attempt has recorded."""
        self.first_reply: Reply | None = None
        """The reply of an earlier attempt that has finished."""

    def recall(self) -> bool:
        """Decode one outcome of an earlier attempt, which is work for a step. False if none was left."""
        if not self._unread:
            return False
        outcome = self._unread.pop()
        part = from_wire(self._reply_type, load_cbor(zlib.decompress(outcome.reply)))
        self._earlier.update(enumerate(_results_of(part), outcome.first))
        count = outcome.first + len(_results_of(part))
        if outcome.is_last and all(map(self._earlier.__contains__, range(count))):
            self.first_reply = _with_results(part, tuple(map(self._earlier.__getitem__, range(count))))
        return True

    def record(
        self, records: Sequence[MetadataRecord], reply: Reply | None
    ) -> tuple[Sequence[MetadataRecord], Reply | None]:
        """A step's records with their outcome, and the reply to send. Only the last step has a `reply`."""
        reply = None if reply is None else self._with_earlier_results(reply)
        so_far = self._with_earlier_results(records.reply) if isinstance(records, Progress) else reply
        # A step of refusals stores its results too. Left to a later step, they could exceed its limits.
        is_one_of_several = isinstance(records, Progress) or self._recorded > 0
        if so_far is None or not (records or is_one_of_several):
            return records, reply
        first = self._recorded
        self._recorded = len(_results_of(so_far))
        added = _with_results(so_far, _results_of(so_far)[first:])
        if is_long(added, MAX_VALUES):
            return records, reply
        encoded = zlib.compress(cbor2.dumps(to_wire(added)), 1)
        if len(encoded) > MAX_OUTCOME_BYTES:
            return records, reply
        outcome = CommandOutcome(self._command_id, encoded, first, is_last=reply is not None)
        return [*records, NoOpRecord(outcome)], reply

    def _with_earlier_results(self, reply: Any) -> Any:
        """An earlier refusal has changed nothing, so it gives way to the new result."""
        if not self._earlier:
            return reply
        results = list(_results_of(reply))
        for position, result in self._earlier.items():
            if position < len(results) and not getattr(result, "error_code", True):
                results[position] = result
        return _with_results(reply, tuple(results))


def _results_of(reply: Reply) -> tuple[Any, ...]:
    """The results of a reply's items; empty for a reply without items."""
    first = getattr(reply, reply.__struct_fields__[0]) if reply.__struct_fields__ else None
    return first if type(first) is tuple else ()


def _with_results(reply: Reply, results: tuple[Any, ...]) -> Reply:
    if not results and not _results_of(reply):
        return reply
    return replace(reply, **{reply.__struct_fields__[0]: results})
