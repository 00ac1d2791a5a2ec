"""The image on its own, with deploy/compose.yaml, with other users, and with volumes that it must refuse."""

import signal
from typing import Any

import pytest
import yaml

from tests.containers.compose.projects import NUMBERS, Project
from tests.containers.engines import CHECKOUT

pytestmark = pytest.mark.containers

PORT = {"ports": ["127.0.0.1:9092:9092"]}


def up(project: Project, **service: Any) -> None:
    volumes: dict[str, Any] = {"data": {}, "config": {}}
    project.write({"services": {"kafka": {"image": "${IMAGE}", **service}}, "volumes": volumes})
    project.compose("up", "--detach")


def refusal(project: Project) -> str:
    """The only line that a refused node prints."""
    assert project.exit_status("kafka") != 0
    (line,) = project.log("kafka").splitlines()
    return line


def test_without_arguments_the_host_and_other_containers_reach_the_node(project: Project) -> None:
    up(project, **PORT, volumes=["data:/var/lib/kraft"])
    project.until_started("kafka")
    script = (
        "from confluent_kafka.admin import AdminClient\n"
        "admin = AdminClient({'bootstrap.servers': '127.0.0.1:9092'})\n"
        "print(*admin.list_topics(timeout=60).brokers.values())"
    )
    assert project.engine.run(project.engine.python, "-c", script).stdout == "localhost:9092/1\n"
    project.on_host("put", "localhost:9092")
    project.compose("down")
    project.compose("up", "--detach")
    project.until_started("kafka")
    assert project.in_network("get", "kafka:9092") == project.on_host("get", "localhost:9092") == NUMBERS


def test_the_projects_own_file_becomes_healthy_and_keeps_its_records(project: Project) -> None:
    text = (CHECKOUT / "deploy/compose.yaml").read_text().replace("localhost/kraft-node:slim", "${IMAGE}")
    document = yaml.safe_load(text)
    del document["services"]["token"]["build"], document["services"]["token"]["pull_policy"]
    document["services"]["kraft-1"]["healthcheck"]["start_period"] = "10m"  # the nodes share this mapping
    project.write(document)
    project.compose("up", "--wait")
    project.on_host("put", "127.0.0.1:19092")
    project.compose("down")
    project.compose("up", "--wait")
    assert project.on_host("get", "127.0.0.1:29092") == project.in_network("get", "kraft-3:9092") == NUMBERS


@pytest.mark.parametrize(
    ("user", "directory"),
    [
        ("1000660000:0", "/var/lib/kraft"),
        ("appuser", "/var/lib/kafka/data"),
        ("1000:1000", "/var/lib/kafka/data"),
        ("1001", "/bitnami/kafka"),
    ],
)
def test_another_user_writes_to_a_new_volume(user: str, directory: str, project: Project) -> None:
    up(project, user=user, volumes=[f"data:{directory}"])
    project.until_started("kafka")
    assert project.compose("exec", "-T", "kafka", "find", directory, "-name", "meta.properties").stdout


@pytest.mark.parametrize("owner", ["1000:1000", "1001:0", "10001:10001"])
def test_private_files_of_each_images_user_work(owner: str, project: Project) -> None:
    """The volume's folder and the file have the modes that the image of 0.19.1 gave them."""
    script = (
        f"echo num.partitions=3 > /mnt/shared/config/server.properties; chown -R {owner} /mnt /var/lib/kraft"
    )
    volumes = ["data:/var/lib/kraft", "config:/mnt/shared/config"]
    modes = "chmod 770 /var/lib/kraft; chmod 600 /mnt/shared/config/*"
    up(project, user="0", entrypoint=["sh", "-ec", f"{script}; {modes}"], volumes=volumes)
    assert project.exit_status("kafka") == 0
    up(project, environment={"KAFKA_NODE_ID": 1}, volumes=volumes)
    project.until_started("kafka")
    shown = project.compose("exec", "-T", "kafka", "ps", "-o", "uid=", "--ppid", "1").stdout
    assert shown.split() == [owner.partition(":")[0]]
    file = "/mnt/shared/config/server.properties"
    project.compose(
        "exec", "-T", "kafka", "kafka-topics", "--bootstrap-server=:9092", "--list", "--command-config", file
    )


def test_a_volume_of_user_1000_opens_or_the_node_names_that_user(project: Project) -> None:
    up(project, user="1000:1000", volumes=["data:/var/lib/kraft"])
    project.until_started("kafka")
    project.in_network("put", "kafka:9092")
    up(project, volumes=["data:/var/lib/kraft"], security_opt=["no-new-privileges:true"])
    assert 'user: "1000"' in refusal(project)
    up(project, volumes=["data:/var/lib/kraft"])
    project.until_started("kafka")
    assert project.in_network("get", "kafka:9092") == NUMBERS


def test_the_image_has_the_programs_of_health_checks(project: Project) -> None:
    script = "for each in curl wget pgrep netstat; do type $each; done"
    project.engine.run(project.engine.program, "run", "--rm", project.engine.image, "bash", "-ec", script)


def test_the_volume_of_an_earlier_image_stays_in_use(project: Project) -> None:
    """Earlier images ran `run --init`, and overruled KAFKA_LOG_DIRS."""
    variables = {"KAFKA_NODE_ID": 1, "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs"}
    service = {
        "volumes": ["data:/var/lib/kraft"],
        "healthcheck": {"test": ["CMD", "kraft-ready"], "interval": "2s", "start_period": "10m"},
    }
    up(
        project,
        **service,
        command=["run", "--init"],
        environment={**variables, "KRAFT_LOG_DIRS": "/var/lib/kraft"},
    )
    project.compose("up", "--wait")
    project.in_network("put", "kafka:9092")
    project.compose("down")
    up(project, **service, environment=variables)
    project.until_started("kafka")
    assert project.in_network("get", "kafka:9092") == NUMBERS


@pytest.mark.parametrize(("volumes", "warns"), [([], True), (["data:/tmp"], False)])
def test_a_directory_on_no_volume_gets_a_warning(volumes: list[str], warns: bool, project: Project) -> None:
    up(project, environment={"KAFKA_NODE_ID": 1, "KAFKA_LOG_DIRS": "/tmp/data"}, volumes=volumes)
    project.until_started("kafka")
    assert ("ALL RECORDS ARE LOST" in project.log("kafka")) is warns


def test_a_volume_is_not_added_beside_data_in_an_anonymous_volume(project: Project) -> None:
    up(project)
    project.until_started("kafka")
    up(project, volumes=["data:/var/lib/kafka/data"])
    assert "anonymous volume at /var/lib/kraft" in refusal(project)


@pytest.mark.parametrize(("options", "cause"), [("z", "user 10001 has no permission"), ("ro,z", "read-only")])
def test_an_unwritable_volume_stops_the_node(options: str, cause: str, project: Project) -> None:
    (project.folder / "data").mkdir(0o555)
    up(project, volumes=[f"./data:/var/lib/kafka/data:{options}"])
    line = refusal(project)
    assert line.startswith("error: cannot write to /var/lib/kafka/data: ")
    assert cause in line


def test_a_volume_at_the_images_directory_is_not_passed_over(project: Project) -> None:
    up(
        project,
        environment={"KAFKA_NODE_ID": 1, "KAFKA_LOG_DIRS": "/tmp/data"},
        volumes=["data:/var/lib/kraft"],
    )
    assert "Set KAFKA_LOG_DIRS=/var/lib/kraft" in refusal(project)


@pytest.mark.parametrize(
    "service",
    [
        {"entrypoint": ["sh", "-c", "/etc/kafka/docker/run"]},
        {"command": ["sh", "-c", "/etc/kafka/docker/run & wait"]},
    ],
)
def test_a_stop_below_a_shell_needs_no_kill(service: dict[str, Any], project: Project) -> None:
    up(project, **service, stop_grace_period="2m")
    project.until_started("kafka")
    project.compose("stop")
    assert project.exit_status("kafka") in {0, 128 + signal.SIGTERM}


def test_a_client_in_each_network_gets_the_address_there(project: Project) -> None:
    services = {"kafka": {"image": "${IMAGE}", "networks": ["one", "two"]}}
    project.write({"services": services, "networks": {"one": {}, "two": {"internal": True}}})
    project.compose("up", "--detach")
    project.until_started("kafka")
    engine = project.engine
    script = "getent hosts kafka; kafka-broker-api-versions --bootstrap-server kafka:9092"
    for name in ("one", "two"):
        run = (engine.program, "run", "--rm", f"--network={project.name}_{name}", engine.image)
        resolved, advertised, *_ = engine.run(*run, "sh", "-c", script).stdout.splitlines()
        assert advertised.startswith(f"{resolved.split()[0]}:9092 ")


def test_a_single_node_moves_to_another_internal_network(project: Project) -> None:
    service = {"image": "${IMAGE}", "volumes": ["data:/var/lib/kraft"]}
    for subnet in ("10.201.0.0/24", "10.202.0.0/24"):
        network = {"internal": True, "ipam": {"config": [{"subnet": subnet}]}}
        project.write(
            {"services": {"kafka": service}, "networks": {"default": network}, "volumes": {"data": {}}}
        )
        project.compose("up", "--detach")
        project.until_started("kafka")
        project.compose("down")


def test_the_console_opens_as_the_guide_says(project: Project) -> None:
    up(project, ports=["127.0.0.1:9093:9093"], environment={"KRAFT_CONSOLE_ALLOWED_NETWORKS": "0.0.0.0/0"})
    project.until_started("kafka")
    assert "<html" in project.engine.run("curl", "--fail", "--location", "http://127.0.0.1:9093/").stdout


def test_crowds_do_not_get_a_small_container_killed(project: Project) -> None:
    up(project, **PORT, mem_limit="128m", memswap_limit="128m")
    project.until_started("kafka")
    engine = project.engine
    done = engine.run(engine.python, engine.source / "tests/containers/compose/crowds.py", "localhost:9092")
    assert done.stdout.split() == ["500", "10000"]
