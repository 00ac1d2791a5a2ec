"""`examples/monitoring/` works with promtool and a real Prometheus."""

import contextlib
import json
import re
import signal
import subprocess
from functools import partial
from pathlib import Path

import aiohttp
import pytest
import yaml

from kraft.admin.operations.target import Target
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, plan_cluster
from kraft.server.metrics.catalogue import CertificateMetrics
from tests.admin.mirror_views.scenes import Sites, own_site
from tests.admin.queues.scenes import create_queue, worker
from tests.metrics.scraping import SETTINGS, ScrapedCluster
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.tools, pytest.mark.cluster]

EXAMPLE = Path(__file__).parents[2] / "examples" / "monitoring"
VARIABLES = {"$job": "kafka", "$topic": ".+", "$__rate_interval": "5m"}


def read_yaml(name: str) -> dict:
    return yaml.safe_load((EXAMPLE / name).read_text())


def alert_rules() -> list[dict]:
    return read_yaml("alerts.yml")["groups"][0]["rules"]


def dashboard_queries() -> list[str]:
    dashboard = json.loads((EXAMPLE / "dashboard.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())]
    for variable in dashboard["templating"]["list"]:
        queries += re.findall(r"label_values\((.+), \w+\)", variable["query"])
    return [re.sub(r"\$\w+", lambda found: VARIABLES[found[0]], query) for query in queries]


@contextlib.asynccontextmanager
async def prometheus(plan: ClusterPlan):
    """Runs Prometheus with the example's configuration on the plan's nodes. Yields a query function."""
    config = read_yaml("prometheus.yml")
    config["global"] = {"scrape_interval": "2s", "evaluation_interval": "1s"}
    config["rule_files"] = [str(EXAMPLE / name) for name in config["rule_files"]]
    config["scrape_configs"][0]["static_configs"] = [
        {"targets": [f"{HOST}:{node.node_port}" for node in plan.nodes]}
    ]
    (plan.directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"{HOST}:{reserve_port(HOST)}"

    async def query(expression: str) -> list:
        with contextlib.suppress(aiohttp.ClientConnectionError):
            async with aiohttp.request(
                "GET", f"http://{address}/api/v1/query", params={"query": expression}
            ) as response:
                if response.status != 503:
                    assert response.ok, await response.text()
                    return (await response.json())["data"]["result"]
        return []

    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *flags], cwd=plan.directory) as process:
        try:
            yield query
        finally:
            process.kill()


def test_promtool_accepts_the_configuration_and_each_alert_passes_its_test() -> None:
    subprocess.run(["promtool", "check", "config", "prometheus.yml"], cwd=EXAMPLE, check=True)
    subprocess.run(["promtool", "test", "rules", "alerts_test.yml"], cwd=EXAMPLE, check=True)
    tested = [test["alert_rule_test"][-1]["alertname"] for test in read_yaml("alerts_test.yml")["tests"]]
    assert tested == [rule["alert"] for rule in alert_rules()]


async def test_every_query_has_data_and_a_killed_broker_raises_alerts(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    async with (
        LocalCluster(plan, SETTINGS | {"object.storage.url": (tmp_path / "bucket").as_uri()}) as nodes,
        prometheus(plan) as query,
        contextlib.AsyncExitStack() as working,
    ):
        await nodes.start()
        async with ClusterClient(plan.bootstrap) as client:
            cluster = ScrapedCluster(plan, client)
            await cluster.create("orders", [1, 2], min_insync_replicas=2)
            await cluster.create("lonely", [2])
            await cluster.produce(1, "orders")
            for group in "ab":  # one group on each broker
                await cluster.commit(group, "orders", 2)
                await cluster.commit(group, "lonely", 0)
        target = await working.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        await create_queue(target, "resize", "orders", "dlq.resize")
        await (await working.enter_async_context(worker(target, "resize", "orders"))).take(1)
        sites = Sites(await own_site(working, tmp_path / "source"), target)
        await sites.fill("mirrored")
        await sites.put()
        in_alerts = re.findall(r"(?:kafka|kraft)_\w+", " ".join(rule["expr"] for rule in alert_rules()))
        for expression in (
            "sum(up) == 3",
            "sum(kafka_consumergroup_lag) == 6",
            *dashboard_queries(),
            *(name for name in in_alerts if name != CertificateMetrics.EXPIRY.strimzi.name),  # needs TLS
        ):
            print(expression)
            await until(partial(query, f"last_over_time(({expression})[5m:1s])"))

        await sites.put(is_paused=True)
        await working.aclose()
        nodes.processes[2].send_signal(signal.SIGSTOP)
        del cluster.urls[2]
        # Only the lag at the paused leader is missing.
        await cluster.until(lambda samples: set(samples("kafka_consumergroup_lag")) == {3})
        await nodes.processes[2].kill()
        for alert in ("NodeDown", "OfflinePartitions", "UnderMinIsr", "UnderReplicated"):
            await until(partial(query, f'ALERTS{{alertname="Kafka{alert}"}}'))
