"""This version continues the copies that released versions began.

The sample has the records of `__kraft_copy`, as `kraft produce` reads them, for a whole and a filtered copy.
"""

from contextlib import AsyncExitStack
from pathlib import Path

import msgspec

from kraft.admin.operations.records.copying.journal import CopyJournal, copy_id, translate_offset
from kraft.admin.operations.records.json_lines import parse_line
from kraft.admin.operations.records.producing import produce_records
from kraft.admin.operations.records.query import Decoding, RecordFilter, RecordQuery, ValueFormat
from kraft.admin.operations.target import Target
from kraft.client.cluster import CachedTopic
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE

SAMPLE = Path(__file__).with_name("copy-journal-1.jsonl")
TOPICS = [CachedTopic(name, False, (), topic_id=name.encode() * 16) for name in "ab"]
WHOLE = RecordQuery("a")
FILTERED = RecordQuery(
    "a",
    filter=RecordFilter("7*", "Köln", ("source=web", "error"), ("total>1", "id")),
    key_decoding=Decoding(ValueFormat.INT),
    value_decoding=Decoding(schema_file="shop.proto", message="Order"),
)


async def test_a_released_journal_gives_its_positions_and_offsets(tmp_path: Path) -> None:
    drafts = [parse_line(line, 0) for line in SAMPLE.read_bytes().splitlines()]
    entries = []
    plan = ClusterPlan((NodePlan(1, "controller,broker", reserve_port(), reserve_port()),), tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {}).start(plan.nodes)
        target = await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        journal = CopyJournal(target)
        await journal.create()
        await produce_records(target, "__kraft_copy", drafts)
        await journal.read(lambda _, entry: entries.append(entry))
    whole, filtered = (copy_id(*TOPICS, query) for query in (WHOLE, FILTERED))
    assert journal.starts == {whole: {0: 0, 1: 0}, filtered: {0: 2}}
    assert journal.positions == {whole: {0: 9, 1: 3}, filtered: {0: 9}}
    assert [translate_offset(entries[-1].runs[0], committed) for committed in (4, 6, 9)] == [12, 13, 14]
    assert [msgspec.json.encode(each) for each in entries] == [each.value for each in drafts]
