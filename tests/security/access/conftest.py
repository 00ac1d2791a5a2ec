import asyncio
from collections.abc import Iterator

import pytest

from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.security.access.guarded import SETTINGS, GuardedNode, codes_of, logged_in
from tests.waiting import eventually


@pytest.fixture(scope="session")
def shared_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuardedNode]:
    """One node with loaded coordinators. Its log must have no traceback at the end."""
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path_factory.mktemp("guarded")), SETTINGS)
        (process,) = cluster.processes.values()
        try:
            addresses = runner.run(cluster.start())[1]
            assert addresses.kafka is not None
            admin = logged_in(addresses.kafka, "admin")
            for kind in (0, 1):
                admin.call(ApiKey.FIND_COORDINATOR, 4, key_type=kind, coordinator_keys=["any"])
            eventually(lambda: codes_of(admin.call(ApiKey.OFFSET_FETCH, 7, group_id="any")) == {0})
            eventually(
                lambda: (
                    codes_of(
                        admin.call(
                            ApiKey.INIT_PRODUCER_ID, 4, transactional_id="any", transaction_timeout_ms=60_000
                        )
                    )
                    == {0}
                )
            )
            yield GuardedNode(addresses.kafka, addresses.node, process.log_path, admin)
            admin.close()
            assert runner.run(process.terminate()) == 0
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


@pytest.fixture
def node(shared_node: GuardedNode) -> Iterator[GuardedNode]:
    yield shared_node
    while shared_node.opened:
        shared_node.opened.pop().close()
