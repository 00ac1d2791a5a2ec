"""A produce request takes the path that ARCHITECTURE.md describes."""

import asyncio
import re
import sys

from kafkawire.errors import ErrorCode
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from tests.node.test_limping_disk import TOPIC, produce
from tests.repository.test_architecture import PAGE, ROOT

SECTION = PAGE.partition("## A produce request")[2].partition("\n## ")[0]
PATH = [(str(ROOT / file), function) for file, function in re.findall(r"\n\d\. `(\S+)`, `(\w+)`", SECTION)]


async def test_a_request_passes_nine_different_files_in_order(start_nodes) -> None:
    assert len(PATH) == len(dict(PATH)) == 9
    ahead = PATH.copy()

    def follow(frame, _event, _argument) -> None:
        if ahead[:1] == [(frame.f_code.co_filename, frame.f_code.co_name)]:
            del ahead[0]

    nodes = await start_nodes(1, 2)
    async with ClusterClient(nodes.plan.bootstrap) as client:
        await Admin(client).create_topic(TOPIC, partitions=1, replication_factor=2)
        await client.refresh([TOPIC])
        leader = (await client.leader(TOPIC, 0)).node_id
        async with asyncio.timeout(30):
            while await produce(client, leader) is not ErrorCode.NONE:
                pass  # a broker may not have opened its log yet
        tracer = sys.gettrace()
        sys.settrace(follow)
        try:
            assert await produce(client, leader) is ErrorCode.NONE
        finally:
            sys.settrace(tracer)
    assert ahead == []
