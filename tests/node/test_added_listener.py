"""A listener that the node adds, and its HTTP services, are no wider than those that the user has named."""

import json
import subprocess
import sys

import pytest

from cli.plain_arguments import read_arguments
from cli.run import read_start
from kraft.server.client_routes import serves_clients_at
from kraft.server.config import build_config
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.sources import IMAGE_ROOT, from_assignments
from kraft.server.joining.settings import member_config
from tests.joining.test_first_start import MEMBER

SECRET = "cluster.secret=0123456789abcdef"
LOCAL = "listeners=PLAINTEXT://127.0.0.1:9092"
INNER = "listeners=PLAINTEXT://10.0.0.4:9092"
VOTERS = "controller.quorum.voters"
EVERYWHERE = {""}
LOOPBACK = {"127.0.0.1", "::1"}


def network_of(line, environment=None):
    given = from_assignments(["node.id=1", *line.split()])
    return build_config(given, machine=MachineDefaults(environment=environment or {})).network


def bound_hosts(network):
    return {network.node_listener.host, *network.further_node_hosts}


@pytest.mark.parametrize(
    ("line", "hosts"),
    [
        (LOCAL, LOOPBACK),
        (f"{LOCAL} {SECRET}", LOOPBACK),
        (
            f"{LOCAL} advertised.listeners=PLAINTEXT://tunnel:9092 inter.broker.listener.name=PLAINTEXT",
            LOOPBACK,
        ),
        (f"{LOCAL} {SECRET} {VOTERS}=1@localhost:9093,2@localhost:9095", LOOPBACK | {"localhost"}),
        (f"{LOCAL} {SECRET} {VOTERS}=2@127.0.0.1:9095 process.roles=broker", LOOPBACK),
        (f"{SECRET} {VOTERS}=1@127.0.0.1:9093 process.roles=controller", LOOPBACK),
        (INNER, LOOPBACK | {"10.0.0.4"}),
        (f"{INNER} {VOTERS}=1@127.0.0.1:9093", LOOPBACK | {"10.0.0.4"}),
        (f"listeners=PLAINTEXT://a:9092 {SECRET} {VOTERS}=1@a:9099,2@b:9099", LOOPBACK | {"a"}),
    ],
)
def test_the_added_listener_binds_the_named_hosts_and_loopback(line, hosts):
    network = network_of(line)
    assert bound_hosts(network) == hosts
    assert network.advertised_node_listener.host in hosts


@pytest.mark.parametrize(
    "line",
    [
        "",
        f"{LOCAL} node.listener=:9093",
        f"{LOCAL},CONTROLLER://:9093 controller.listener.names=CONTROLLER",
        f"{LOCAL} advertised.node.listener=a:9093",
        f"{LOCAL} {SECRET} {VOTERS}=1@a:9093,2@b:9093",
        f"{INNER} {SECRET}",
        f"{INNER} {SECRET} {VOTERS}=2@b:9093 process.roles=broker",
        f"{SECRET} {VOTERS}=1@a:9093 process.roles=controller",
    ],
)
def test_the_listener_is_wide_if_the_user_or_other_nodes_want_that(line):
    assert bound_hosts(network_of(line)) == EVERYWHERE


def test_probes_reach_a_controller_in_a_container():
    line = f"{SECRET} {VOTERS}=1@localhost:9093 process.roles=controller"
    assert bound_hosts(network_of(line, {IMAGE_ROOT: "/"})) == EVERYWHERE


@pytest.mark.parametrize(
    ("flags", "hosts"),
    [("", EVERYWHERE), (f"--set {INNER}", LOOPBACK | {MEMBER.host}), (f"--set {LOCAL}", EVERYWHERE)],
)
def test_a_member_follows_the_same_rule(flags, hosts):
    start = read_start(read_arguments(["--log-dirs", "data", *flags.split()]), {})
    assert bound_hosts(member_config(start, MEMBER).network) == hosts


@pytest.mark.parametrize(
    ("dialled", "bound", "is_served"),
    [
        ("127.0.0.1", ["10.0.0.4"], True),
        ("::1", ["10.0.0.4"], True),
        ("10.0.0.4", ["127.0.0.1", "10.0.0.4"], True),
        ("10.0.0.4", ["0.0.0.0"], True),
        ("10.0.0.4", ["127.0.0.1", "10.0.0.5", "::"], False),
        ("fd00::4", ["0.0.0.0"], False),
        ("", ["0.0.0.0"], False),
    ],
)
def test_the_addresses_of_the_services_for_clients(dialled, bound, is_served):
    assert serves_clients_at(dialled, bound) is is_served


IN_OWN_NETWORK = """
import json, socket, subprocess, sys, urllib.error, urllib.request

subprocess.run("ip link set lo up && ip addr add 10.9.0.1/32 dev lo && ip addr add 10.9.0.2/32 dev lo",
               shell=True, check=True)
node = subprocess.Popen([sys.executable, "-m", "kraft", "run", *sys.argv[2:]], stderr=subprocess.PIPE,
                        stdout=subprocess.PIPE, text=True)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

def answers_admin_client(address):
    host, port = address.split(":")
    api_versions = bytes.fromhex("0000000a 0012 0000 00000001 0000")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(api_versions)
        try:
            return bool(connection.recv(1))
        except ConnectionResetError:
            return False

def status(url):
    if "/" not in url:
        return answers_admin_client(url)
    try:
        return opener.open(f"http://{url}").status
    except urllib.error.HTTPError as error:
        return error.code
    except urllib.error.URLError:
        return None

try:
    next(line for line in node.stderr if "node.ready" in line)
    print(json.dumps({url: status(url) for url in json.loads(sys.argv[1])}))
finally:
    node.kill()
    node.communicate()
"""
CLIENT_PATHS = ("subjects", "topics", "iceberg/v1/config")
OPERATOR_PATHS = ("health", "status", "metrics")


@pytest.mark.cluster
@pytest.mark.linux
@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        (f"--node-id 1 --set {LOCAL}", {"10.9.0.1:9093/metrics": None, "127.0.0.1:9093/subjects": 200}),
        (f"--init --set {LOCAL}", {"10.9.0.1:9093/metrics": None, "127.0.0.1:9093/subjects": 200}),
        (
            "--node-id 1 --listeners PLAINTEXT://10.9.0.1:9092",
            {"10.9.0.1:9093/subjects": 200, "127.0.0.1:9093/subjects": 200, "10.9.0.2:9093/health": None},
        ),
        (
            f"--node-id 1 --set {LOCAL} --node-listener :9093 --set http.api.enable=true "
            "--set schema.registry.listener=:8081",
            {f"10.9.0.1:9093/{path}": 403 for path in CLIENT_PATHS}
            | {f"10.9.0.1:9093/{path}": 200 for path in OPERATOR_PATHS}
            | {"127.0.0.1:9093/topics": 200, "10.9.0.1:8081/subjects": 200},
        ),
        (
            "--init --host 10.9.0.2 --listeners PLAINTEXT://10.9.0.1:9092",
            {"10.9.0.2:9093/health": 200, "10.9.0.2:9093/subjects": 403}
            | {"10.9.0.2:9093": False, "10.9.0.1:9093": True, "127.0.0.1:9093": True},
        ),
        ("--node-id 1 --listeners PLAINTEXT://10.9.0.1:9092 --node-listener :9093", {"10.9.0.2:9093": True}),
    ],
    ids=["loopback", "founder", "one address", "wide for nodes", "admin clients", "named for admin clients"],
)
def test_what_a_node_serves_at_each_address(flags, expected, tmp_path):
    own_network = ["unshare", "--map-root-user", "--net"]
    if subprocess.run([*own_network, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a network namespace")
    script = [sys.executable, "-c", IN_OWN_NETWORK, json.dumps(list(expected))]
    command = [*own_network, *script, "--log-dirs", str(tmp_path), *flags.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == expected
