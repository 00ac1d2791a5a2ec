"""The Containerfile and compose.yaml."""

import asyncio
import re
import shlex
import subprocess
import tomllib

import pytest
import yaml

from cli.image.programs import ENTRY_POINT
from cli.image.tools import ready
from cli.plain_arguments import read_arguments
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from kraft.server.config.network import DEFAULT_NODE_PORT
from kraft.server.config.sources import from_environment
from kraft.version import __version__
from tests.deploy.machine import KRAFT, ROOT, Machine, replaced
from tests.deploy.probes import OWN, PATIENT, TIMEOUT, until_ready
from tests.registry.rest_client import Rest
from tests.waiting import until

SERVICES = yaml.safe_load((ROOT / "deploy/compose.yaml").read_text())["services"]
NODES = [name for name in SERVICES if name != "token"]


def test_each_node_runs_after_the_token_is_made() -> None:
    assert [[*SERVICES[name]["depends_on"]] for name in NODES] == [["token"]] * 3
    for verb, *flags in (SERVICES[name]["command"] for name in NODES):
        assert verb == "run"
        assert read_arguments(flags) is not None, flags


def test_the_image_sets_no_key_and_no_argument() -> None:
    """A variable or a flag of the image would overrule the user's file and `KAFKA_…` variables."""
    steps = re.findall(
        r"(?m)^([A-Z]+) (.*)$", (ROOT / "deploy/Containerfile").read_text().replace("\\\n", " ")
    )
    variables = dict(each.split("=") for verb, rest in steps if verb == "ENV" for each in rest.split())
    assert from_environment(variables) == {}
    assert (dict(steps)["ENTRYPOINT"], dict(steps)["CMD"]) == (f'["{ENTRY_POINT}"]', "[]")


def test_the_images_label_has_this_version() -> None:
    assert f'image.version="{__version__}"' in (ROOT / "deploy/Containerfile").read_text()


def test_the_health_check_has_no_blank_at_which_podman_would_split() -> None:
    for name in NODES:
        assert " " not in "".join(SERVICES[name]["healthcheck"]["test"])


def test_the_image_gets_every_package() -> None:
    wheel = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]["targets"]["wheel"]
    copied = re.findall(r"(?m)^!(.*)", (ROOT / ".dockerignore").read_text())
    assert set(wheel["packages"]) <= set(copied)
    assert [each for each in copied if not (ROOT / each).exists()] == []


def test_the_image_has_the_libraries_of_every_extra() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    (chosen,) = re.findall(r"ARG EXTRAS=(.*)", (ROOT / "deploy/Containerfile").read_text())
    installed = {library for name in chosen.split(",") for library in extras[name]}
    assert installed == {library for libraries in extras.values() for library in libraries}


@pytest.mark.cluster
@pytest.mark.long
async def test_the_compose_cluster_has_a_listener_for_the_host(machine: Machine) -> None:
    inner, outer, ports, registries = ({name: reserve_port() for name in NODES} for _ in range(4))
    paths = dict.fromkeys(("/var/lib/kraft", "/run/kraft"), machine.directory)
    addresses = {f"{name}:{DEFAULT_NODE_PORT}": f"127.0.0.1:{port}" for name, port in ports.items()}
    script = replaced(
        SERVICES["token"]["command"], paths | addresses | {"kraft join": f"{shlex.join(KRAFT)} join"}
    )
    tokens = set()
    for _ in range(2):
        subprocess.run([*SERVICES["token"]["entrypoint"], *script], env=machine.environment, check=True)
        tokens.add((machine.directory / "join-token").read_text())
    assert len(tokens) == 1
    for name in NODES:
        service = SERVICES[name]
        _, published, target = service["ports"][0].split(":")
        assert published == target
        own = {"://:": "://127.0.0.1:", name: "127.0.0.1", target: outer[name], "9092": inner[name]}
        arguments = [*replaced(service["command"], paths | own), f"--node-listener=127.0.0.1:{ports[name]}"]
        registry = f"127.0.0.1:{registries[name]}"
        environment = {key: text.replace(":8081", registry) for key, text in service["environment"].items()}
        machine.start(name, arguments, {**environment, "KRAFT_LOG_DIRS": f"{machine.directory}/{name}"})
    for name in NODES:
        await until_ready(ports[name], OWN)
    for listener in (inner, outer):
        async with (
            asyncio.timeout(TIMEOUT),
            ClusterClient(f"127.0.0.1:{listener[NODES[0]]}", PATIENT) as client,
        ):
            brokers = (await until(lambda: client.metadata([]), lambda seen: len(seen.brokers) >= 3)).brokers
        assert {each.port for each in brokers} == set(listener.values())
    assert Rest(registries[NODES[0]]).get("/subjects") == []
    assert SERVICES[NODES[0]]["healthcheck"]["test"] == ["CMD", "kraft-ready"]
    assert await asyncio.to_thread(ready.main, [str(ports[NODES[0]])]) == 0
