"""The files in deploy/ start nodes: their command lines run here, with this test's paths and addresses."""

import re
import shlex
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml

from cli.image.users import DEFAULT_USER
from cli.plain_arguments import read_arguments
from cli.run import read_start
from kraft.launch.children import reserve_port
from kraft.server.config.network import DEFAULT_KAFKA_PORT, DEFAULT_NODE_PORT
from kraft.server.joining.membership import ClusterSecrets, MembershipFile
from kraft.server.joining.secure_files import SecureFiles
from kraft.server.joining.settings import member_config
from tests.deploy.machine import KRAFT, ROOT, Machine, replaced
from tests.deploy.probes import OWN, TIMEOUT, until_ready
from tests.ports import undialed_port

MANUAL = "".join(
    (ROOT / f"docs/{page}.md").read_text(encoding="utf-8")
    for page in ("deployment", "containers", "kubernetes")
)
UNIT = dict(re.findall(r"(?m)^(\w+)=(.*)$", (ROOT / "deploy/kraft-node.service").read_text()))
OBJECTS = {
    (each["kind"], each["metadata"]["name"]): each["spec"]
    for each in yaml.safe_load_all((ROOT / "deploy/kubernetes.yaml").read_text())
}
STATEFUL_SET = OBJECTS["StatefulSet", "kraft"]
(CONTAINER,) = STATEFUL_SET["template"]["spec"]["containers"]


def unit_lines() -> list[list[str]]:
    """The unit's arguments with each ARGS of the manual."""
    variants = re.findall(r"echo 'ARGS=(.*)' > " + UNIT["EnvironmentFile"], MANUAL)
    return [shlex.split(UNIT["ExecStart"].replace("$ARGS", each))[1:] for each in variants]


def test_each_command_line_is_one_of_run() -> None:
    lines = [*unit_lines(), CONTAINER["args"]]
    assert len(lines) == 3
    for verb, *flags in lines:
        assert verb == "run"
        assert read_arguments(flags) is not None, flags


def test_no_pod_waits_for_the_readiness_of_another() -> None:
    assert STATEFUL_SET["podManagementPolicy"] == "Parallel"
    assert OBJECTS["Service", STATEFUL_SET["serviceName"]]["publishNotReadyAddresses"]
    ports = {each["name"]: each["containerPort"] for each in CONTAINER["ports"]}
    assert ports == {"kafka": DEFAULT_KAFKA_PORT, "node": DEFAULT_NODE_PORT}
    assert CONTAINER["readinessProbe"]["httpGet"] == {"path": OWN, "port": "node"}
    assert STATEFUL_SET["template"]["spec"]["securityContext"]["runAsUser"] == DEFAULT_USER
    assert f"\nUSER {DEFAULT_USER}:" in (ROOT / "deploy/Containerfile").read_text()


def test_the_unit_follows_the_clock_and_not_the_target_that_wants_it() -> None:
    """With the target before the unit, systemd would drop each service that is ordered after the unit."""
    after = " ".join(
        re.findall(r"(?m)^After=(.*)$", (ROOT / "deploy/kraft-node.service").read_text())
    ).split()
    assert "time-sync.target" in after
    assert UNIT["WantedBy"] not in after
    assert (UNIT["DefaultDependencies"], UNIT["Conflicts"]) == ("no", "shutdown.target")


def test_no_two_pods_share_a_machine() -> None:
    pod = STATEFUL_SET["template"]
    (rule,) = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert rule == {
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": STATEFUL_SET["selector"],
    }
    assert rule["labelSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()


@pytest.mark.parametrize("zone", ["", "eu-1a"])
def test_a_pod_has_its_zone_as_rack_and_the_bootstrap_name_in_its_certificate(
    zone: str, tmp_path: Path
) -> None:
    (spread,) = STATEFUL_SET["template"]["spec"]["topologySpreadConstraints"]
    of_zone = {"fieldRef": {"fieldPath": f"metadata.labels['{spread['topologyKey']}']"}}
    variables = {each["name"]: zone for each in CONTAINER["env"] if each.get("valueFrom") == of_zone}
    variables |= {each["name"]: each["value"] for each in CONTAINER["env"] if "value" in each}
    own = {"$(POD_NAME)": "kraft-0", "$(POD_NAMESPACE)": "shop", "/var/lib/kraft": tmp_path}
    variables = dict(zip(variables, replaced([*variables.values()], own), strict=True))
    start = read_start(read_arguments(replaced(CONTAINER["args"][1:], own)), variables)
    config = member_config(
        start, MembershipFile(1, "c", ClusterSecrets("s" * 16, b"", b""), "a", is_secure=True)
    )
    assert config.rack == (zone or None)
    files = SecureFiles(start.directory)
    files.found("password")
    files.renew(config)
    assert {"kraft-bootstrap", "kraft-bootstrap.shop.svc"} <= set(files.folder().read("node", "node").hosts)


def own_ports(node_port: int) -> list[str]:
    return [f"--listeners=PLAINTEXT://127.0.0.1:{reserve_port()}", f"--node-listener=127.0.0.1:{node_port}"]


@pytest.mark.cluster
def test_the_unit_tells_systemd(machine: Machine) -> None:
    assert UNIT["Type"] == "notify"
    data = machine.directory / "data"
    port = undialed_port()
    arguments = [*replaced(unit_lines()[0], {"/var/lib/kraft": data}), "--host=127.0.0.1", *own_ports(port)]
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"{folder}/notify")
        systemd.settimeout(TIMEOUT)
        node = machine.start("node", arguments, {"NOTIFY_SOCKET": f"{folder}/notify"})
        while (message := systemd.recv(4096).decode()).startswith("STATUS=Waiting: "):
            pass
        assert message == "READY=1\nSTATUS=Running as node 1\n"
        assert (data / "join-token").exists()
        node.terminate()
        assert systemd.recv(4096).startswith(b"STOPPING=1\n")
        assert node.wait(TIMEOUT) == 0


@pytest.mark.cluster
@pytest.mark.long
async def test_the_pods_become_ready_at_the_first_start_and_after_an_outage(machine: Machine) -> None:
    ports = [undialed_port() for _ in range(STATEFUL_SET["replicas"])]
    create = [*KRAFT, "join-token", "create", *(f"127.0.0.1:{port}" for port in ports)]
    token = subprocess.run(create, env=machine.environment, check=True, capture_output=True, text=True).stdout
    (variable,) = [each["name"] for each in CONTAINER["env"] if "secretKeyRef" in each.get("valueFrom", ())]
    host = f"$(POD_NAME).{STATEFUL_SET['serviceName']}.$(POD_NAMESPACE).svc"
    lines = {}
    for port in ports:
        own = {host: "127.0.0.1", "/var/lib/kraft": machine.directory / str(port)}
        lines[str(port)] = [*replaced(CONTAINER["args"], own), *own_ports(port)]
    for _ in range(2):
        pods = [machine.start(name, line, {variable: token}) for name, line in lines.items()]
        for port in ports:
            await until_ready(port, OWN)
        await until_ready(ports[0])
        for pod in pods:
            pod.kill()
        for pod in pods:
            pod.wait()
