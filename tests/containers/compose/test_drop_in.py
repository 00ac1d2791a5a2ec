"""Compose files for Kafka's images work with this image, and keep their records through `down` and `up`.

Each file in `files/` has the settings of a public file, and tells the test in `x-test` how to use it:

    from_host, in_network   the bootstrap address, on the host or in the project's network
    client                  further settings of the client
    brokers                 the number of brokers
    job                     a service that must end with status 0
    topics                  the partitions of the topics that the file creates
    data                    for a file without a volume: the data directory of the original image

A service with an image of ZooKeeper runs `zookeeper_stand_in.py` instead.
"""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.containers.compose.projects import NUMBERS, Project
from tests.sdk.servers.certificates import write_certificates

pytestmark = pytest.mark.containers

FILES = Path(__file__).with_name("files")
ZOOKEEPER = {
    "image": "${IMAGE}",
    "command": ["python3", "-c", Path(__file__).with_name("zookeeper_stand_in.py").read_text()],
    "stop_signal": "SIGKILL",
}


def zookeepers_of(document: dict[str, Any]) -> list[str]:
    return [name for name, service in document["services"].items() if "zookeeper" in service["image"]]


def nodes_of(document: dict[str, Any]) -> list[str]:
    others = (document["x-test"].get("job"), *zookeepers_of(document))
    return [name for name in document["services"] if name not in others]


def start(project: Project, document: dict[str, Any]) -> None:
    job = document["x-test"].get("job")
    services = document["services"]
    stand_ins = {name: services[name] | ZOOKEEPER for name in zookeepers_of(document)}
    project.write(document | {"services": services | stand_ins})
    project.compose("up", "--detach", *(() if job else ("--wait",)))
    project.until_started(*nodes_of(document))
    if job:
        assert project.exit_status(job) == 0, project.log(job)


def records(project: Project, test: dict[str, Any], verb: str) -> list[int]:
    if "from_host" in test:
        return project.on_host(verb, test["from_host"], test.get("client", {}))
    return project.in_network(verb, test["in_network"])


def check_cluster(project: Project, document: dict[str, Any]) -> None:
    """All nodes are one cluster, which has the file's topics."""
    test = document["x-test"]
    if "in_network" in test:
        servers = test["in_network"]
        project.tool("cub", "kafka-ready", "-b", servers, str(test.get("brokers", 1)), "60")
    elif "client" not in test:
        script = (
            "import json, sys; from confluent_kafka.admin import AdminClient\n"
            "seen = AdminClient({'bootstrap.servers': sys.argv[1]}).list_topics(timeout=60)\n"
            "print(json.dumps([len(seen.brokers), {k: len(v.partitions) for k, v in seen.topics.items()}]))"
        )
        brokers, topics = json.loads(
            project.engine.run(project.engine.python, "-c", script, test["from_host"]).stdout
        )
        assert brokers == test.get("brokers", 1)
        assert test.get("topics", {}).items() <= topics.items()


@pytest.mark.parametrize("path", sorted(FILES.glob("*.yaml")), ids=lambda path: path.stem)
def test_a_file_for_kafka_works_and_keeps_its_records(path: Path, project: Project) -> None:
    document = yaml.safe_load(path.read_text())
    test = document["x-test"]
    if path.with_suffix("").is_dir():
        shutil.copytree(path.with_suffix(""), project.folder / path.stem)
        write_certificates(project.folder / "secrets")
    if "data" in test:
        start(project, document)
        records(project, test, "put")
        assert records(project, test, "get") == NUMBERS
        project.compose("down", "--volumes", "--timeout=0")
        document["volumes"] = {name: {} for name in nodes_of(document)}
        for name in document["volumes"]:
            document["services"][name].setdefault("volumes", []).append(f"{name}:{test['data']}")
    start(project, document)
    check_cluster(project, document)
    records(project, test, "put")
    project.compose("down")
    start(project, document)
    assert records(project, test, "get") == NUMBERS
