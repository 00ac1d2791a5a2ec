"""A running broker's load in the metrics, the doctor and `kraft top`."""

from kafkawire.private.load import DESCRIBE_LOAD
from kafkawire.private.table import PRIVATE_CALLS
from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.server.broker.monitoring import load_window
from tests.admin.top.seat import top

AT_ONCE = DoctorLimits(observe_ms=0)


async def test_all_three_show_an_overloaded_broker(start, monkeypatch) -> None:
    monkeypatch.setattr(load_window, "OVERLOADED_INTERVALS", 0)
    cluster = await start()
    await cluster.create("orders", [1])
    await cluster.commit("billing", "orders", 0)
    samples = await cluster.shows("kraft_broker_overloaded", [1])
    assert samples("kraft_request_memory_limit_bytes") == [512 << 20]
    assert samples("kraft_event_loop_busy_seconds_total", work_class="requests")[0] > 0
    async with top(cluster.plan.bootstrap, "load") as seat:
        await seat.sees(r"! 1( +\d+%){7} +[\d.]+m?s +0 B +[\d.]+m?s", "A broker is overloaded")
        report = await examine_cluster(seat.app.navigator.target, AT_ONCE)
    assert "load" in report.checked
    assert "broker-overloaded" in {each.rule for each in report.findings}


async def test_the_load_of_an_older_broker_is_unknown_and_no_failure(start, monkeypatch) -> None:
    monkeypatch.delitem(PRIVATE_CALLS, DESCRIBE_LOAD.name)
    cluster = await start()
    async with top(cluster.plan.bootstrap, "load") as seat:
        await seat.sees(r"1( +-){10}", "has not reported its load")
        report = await examine_cluster(seat.app.navigator.target, AT_ONCE)
    assert "load" in report.incomplete
    assert not report.gaps
