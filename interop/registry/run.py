"""Runs the registry's clients, and writes their table."""

import re
import secrets
import tempfile
from collections.abc import Sequence
from pathlib import Path

from interop.clients import ROOT, Client, load
from interop.execution import Report, run_script
from interop.security.markdown import table
from interop.steps import OK, UNSUPPORTED
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, plan_cluster, with_registry
from kraft.version import __version__

ALL = "registry"
"""The name that selects all of these clients."""
PAGE = ROOT / "docs/registry/clients.md"
STEPS = {
    "avro": "Avro, with a reference",
    "protobuf": "Protobuf, with an import",
    "json": "JSON Schema, with a `$ref`",
    "guid": "schemas by GUID",
    "look_up": "a lookup without registration",
    "compatibility": "a refusal, then another level",
    "delete": "soft and permanent deletes",
    "context": "a subject in a context",
}


def registry_clients() -> dict[str, Client]:
    """The clients by name."""
    clients = (load(path.parent) for path in sorted(Path(__file__).parent.glob("*/client.toml")))
    return {client.name: client for client in clients}


async def run_client(client: Client, plan: ClusterPlan) -> Report:
    """Run a prepared client against a running cluster that has a listener for the registry."""
    port = next(node.registry_port for node in plan.nodes if node.registry_port)
    arguments = ["--registry", f"http://{HOST}:{port}", "--bootstrap", plan.bootstrap]
    command = client.command(*arguments, "--prefix", f"p{secrets.token_hex(4)}")
    return await run_script(Report(client.name, steps=STEPS), command, client.home, client.seconds)


async def run_clients(clients: Sequence[Client]) -> list[Report]:
    """Run prepared clients against three new brokers. Raises StartError."""
    with tempfile.TemporaryDirectory(prefix="kraft-interop-") as folder:
        async with LocalCluster(with_registry(plan_cluster(1, 3, Path(folder)))) as cluster:
            await cluster.start()
            return [await run_client(client, cluster.plan) for client in clients]


def problems(report: Report) -> list[str]:
    """The failed steps, and a failure of the script."""
    failed = (step for step in STEPS if report.outcome(step).outcome not in (OK, UNSUPPORTED))
    found = [f"{report.client} {step}: {report.outcome(step).detail}" for step in failed]
    return found + ([f"{report.client}: {report.trouble}\n{report.stderr[-3000:]}"] if report.trouble else [])


def results(reports: Sequence[Report]) -> str:
    """The table of steps and clients, in Markdown."""
    rows = [[title, *(each.outcome(step).outcome for each in reports)] for step, title in STEPS.items()]
    return table(["step", *(f"`{each.library}` {each.version}" for each in reports)], rows)


def write_page(reports: Sequence[Report]) -> None:
    """Replace the page's first table, and the version of kraft-node that the page names."""
    text = re.sub(r"(?m)(^\|.*\n)+", lambda _: results(reports), PAGE.read_text(encoding="utf-8"), count=1)
    text = re.sub(r"kraft-node \d+\.\d+\.\d+", f"kraft-node {__version__}", text, count=1)
    PAGE.write_text(text, encoding="utf-8")
