"""`kraft consume --group`, and the records of `__consumer_offsets`."""

import asyncio
import io
import json

from coordinator.group import formats
from kafkawire.records import DecodedRecord
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.groups.offsets import fetch_offsets
from kraft.admin.operations.records.decoding.decoders import RecordDecoder
from kraft.admin.operations.records.decoding.group_records import translated_record
from kraft.admin.operations.records.producing import produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.client.coordinators import CoordinatorType
from tests.admin.records.stored import fill, numbered
from tests.admin.support import only_kraft
from tests.waiting import eventually


class ClosedPipe(io.StringIO):
    def write(self, text: str) -> int:
        if text:
            raise BrokenPipeError
        return 0


def numbers(text: str) -> list[int]:
    return [json.loads(line)["n"] for line in text.splitlines()]


async def committed(target, group: str) -> int:
    found = await fetch_offsets(Coordinators(target, CoordinatorType.GROUP), {group: "classic"})
    return sum(each.offset for each in found.require(group).values())


async def test_a_group_continues_after_the_last_printed_record(cli, target, name):
    await fill(target, name, numbered(range(6)))
    steps = [
        ("--limit 1", [0], 1),
        ("--peek --exit", [1, 2, 3, 4, 5], 1),
        ("--dry-run --exit", [1, 2, 3, 4, 5], 1),
        ("--execute --limit 2 --field odd=1", [1, 3], 4),
        ("--exit --from end", [4, 5], 6),
        ("--exit", [], 6),
    ]
    for flags, printed, offset in steps:
        output = await cli.run(f"consume {name} --group {name} {flags}")
        assert (numbers(output.stdout), await committed(target, name)) == (printed, offset), flags
    assert "--group" in (await cli.run(f"consume {name} --peek --exit", status=2)).stderr
    await cli.run(f"groups delete {name}")


async def test_ctrl_c_commits_and_a_closed_pipe_does_not(cli, start, target, name):
    await fill(target, name, numbered([0]))
    await fill(target, f"{name}-2")
    line = f"consume {name} {name}-2 --group {name}"
    assert await start(line, out=ClosedPipe())[1] == 1
    assert await committed(target, name) == 0
    terminal, status = start(line)
    await produce_records(target, f"{name}-2", numbered([1]))
    await asyncio.to_thread(eventually, lambda: terminal.out.getvalue().count("\n") == 2)
    terminal.interrupt()
    assert await status == 130
    assert f"2 records read for group {name}" in terminal.err.getvalue()
    assert await committed(target, name) == 2
    await cli.run(f"groups delete {name}")


@only_kraft
async def test_a_protected_cluster_asks_before_offsets_move(protected_cli, target, name):
    await fill(target, name, numbered([0]))
    await protected_cli.run(f"consume {name} --group {name} --exit", status=7)
    assert numbers((await protected_cli.run(f"consume {name} --group {name} --exit --peek")).stdout) == [0]


async def test_the_coordinators_records_are_decoded_and_can_be_filtered(cli, target, name):
    await fill(target, name, numbered(range(3)))
    await cli.run(f"consume {name} --group {name} --exit")
    search = f"consume __consumer_offsets --exit --uncommitted -o json --key '*\"{name}\"*'"
    records = list(map(json.loads, (await cli.run(search)).stdout.splitlines()))
    assert all(isinstance(each["value"], dict | None) for each in records)
    *_, commit = map(json.loads, (await cli.run(f"{search} --field offset=3")).stdout.splitlines())
    assert commit["key"] == {"type": "offset", "group": name, "topic": name, "partition": 0}
    await cli.run(f"groups delete {name}")


def test_a_classic_group_is_decoded_and_other_bytes_are_kept():
    member = formats.MemberValue("m-1", None, "billing", "/10.0.0.1", 1, 2, b"sub", b"asg")
    value = formats.encode_group(formats.GroupValue("consumer", 7, "range", "m-1", 5, (member, member)))
    record = DecodedRecord(0, 0, formats.encode_group_key("g"), value, [])
    group = json.loads(translated_record(record).value)
    assert (group["generation"], [each["client_host"] for each in group["members"]]) == (7, ["/10.0.0.1"] * 2)
    for cut in range(len(value)):
        assert translated_record(record._replace(value=value[:cut])).value == value[:cut]
    unknown = record._replace(key=b"\0\x63\0\1g")
    assert translated_record(unknown) == unknown


async def test_a_coordinators_record_of_an_unknown_layout_does_not_fail_a_filter(target):
    decoder = await RecordDecoder.load(target, RecordQuery("__consumer_offsets"))
    decoder.keys.searchable(b"\0\x63\0\1group")
    assert decoder.keys.first_problem
    assert decoder.warnings == ()
