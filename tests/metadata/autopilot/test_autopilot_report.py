"""What the autopilot's status says of sizes."""

from msgspec.structs import replace

from kafkawire.steps import run_to_end
from metadata.autopilot.report import describe
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster


def test_a_size_is_unknown_until_its_broker_reports() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("orders", 1, size=GIB)
    cluster.start(2, 3)
    reported = cluster.status()
    assert [each.is_size_known for each in reported.nodes] == [True, True, True]
    assert [each.is_size_known for each in reported.planned] == [True]

    silent = run_to_end(describe(replace(cluster.situation(), sizes={}), {}, 1, {}))
    assert [each.is_size_known for each in silent.nodes] == [False, True, True]  # two have no replica
    assert [each.is_size_known for each in silent.planned] == [False]
