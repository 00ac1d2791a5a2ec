"""The image's entry point and start scripts run real nodes, without an engine."""

import re
from pathlib import Path

import pytest

import kraft
from tests.deploy.image.image_files import ENTRY_POINT, Image, single_node

pytestmark = [pytest.mark.cluster, pytest.mark.linux]

AWAITED = (
    "Transitioning from RECOVERY to RUNNING",
    "Kafka Server started",
    r"\[KafkaServer id=\d+\] started",
)


@pytest.fixture
def image(tmp_path: Path) -> Image:
    return Image(tmp_path)


def test_confluents_scripts_format_and_start_a_node_with_its_first_topics(image: Image) -> None:
    address, variables = single_node()
    variables |= {"CLUSTER_ID": "unused", "KAFKA_CREATE_TOPICS": "orders:3:1"}
    scripts = image.root / "etc/confluent/docker"
    with (scripts / "ensure").open("a") as ensure:
        file = image.root / "etc/kafka/kafka.properties"
        ensure.write(f"kafka-storage format -g -t $(kafka-storage random-uuid) -c {file}\n")
    with image.serving(ENTRY_POINT, str(scripts / "run"), variables=variables) as log:
        assert all(re.search(each, log) for each in AWAITED)
        described = image.run("kafka-topics", "--describe", "--bootstrap-server", address).stdout
        assert "Topic: orders" in described
        assert "PartitionCount: 3" in described
    assert (image.root / "var/lib/kraft/orders-2").is_dir()


@pytest.mark.parametrize("folder", ["etc/kafka/docker", "etc/confluent/docker"])
def test_a_start_script_takes_variables_from_arguments_and_from_bash_config(
    folder: str, image: Image
) -> None:
    run = f"{image.root}/{folder}/run"
    setting = "KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:9092"
    assert "argument 1 of the start script" in image.run(run, "--override", "a=b").stderr
    assert "Kerberos" in image.run(run, setting).stderr
    with (image.root / folder / "bash-config").open("a") as script:
        script.write(f"export {setting}\n")
    assert "Kerberos" in image.run(ENTRY_POINT).stderr
    with (image.root / folder / "bash-config").open("a") as script:
        script.write("exit 0\n")
    assert "ended early" in image.run(ENTRY_POINT).stderr


def test_bitnamis_users_log_in(image: Image) -> None:
    address, variables = single_node("SASL_PLAINTEXT", "KAFKA_CFG_")
    variables |= {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS": "secret"}
    with image.serving(ENTRY_POINT, variables=variables):
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            login = {"sasl_mechanism": mechanism, "sasl_username": "ann", "sasl_password": "secret"}
            with kraft.sync.connect(address, security_protocol="SASL_PLAINTEXT", **login) as client:
                client.topic(mechanism).create()
    with image.serving(ENTRY_POINT, variables=variables) as log:
        assert "SCRAM keeps" not in log
    with image.serving(ENTRY_POINT, variables=variables | {"KAFKA_CLIENT_PASSWORDS": "another"}) as log:
        assert "changed since the first start: ann. SCRAM keeps" in log


def test_without_settings_a_client_of_the_host_gets_localhost(image: Image) -> None:
    """The node needs port 9092, so it gets a network of its own."""
    ask = "kafka-broker-api-versions --bootstrap-server :9092"
    wait = "cub kafka-ready -b :9092 1 100"
    log = image.root / "node.log"
    script = f"ip link set lo up; {ENTRY_POINT} > {log} 2>&1 & {wait} && {ask}; kill $!; wait"
    if image.run("unshare", "-rn", "ip", "link", "set", "lo", "up").returncode:
        pytest.skip("needs network namespaces and iproute2")
    assert image.run("unshare", "-rn", "sh", "-c", script).stdout.startswith("localhost:9092 (id: 1 ")
    assert (image.root / "var/lib/kraft/join-token").exists()
    assert "cluster.founded" in log.read_text()
    assert "join.founded" in log.read_text()


def test_the_volume_of_apache_kafka_stops_the_node_with_one_line_and_stays_unchanged(image: Image) -> None:
    data = image.root / "var/lib/kafka/data"
    (data / "orders-0").mkdir()
    (data / "orders-0/00000000000000000000.log").touch()
    (data / "meta.properties").write_text("#\nversion=0\nbroker.id=1\n")
    before = sorted(data.rglob("*"))
    done = image.run(ENTRY_POINT, variables=single_node()[1])
    (line,) = done.stderr.splitlines()
    assert (done.returncode, sorted(data.rglob("*"))) == (1, before)
    assert line.startswith(f"error: {data}: holds the data of Apache Kafka")


def test_the_entry_point_runs_other_programs_and_kraft_node(image: Image) -> None:
    assert image.run(ENTRY_POINT, "sh", "-c", "exit 7").returncode == 7
    assert image.run(ENTRY_POINT, "/no/such/program").returncode == 127
    shown = image.run(ENTRY_POINT, "configs", "show", variables={"KRAFT_NODE_ID": "1"}).stdout
    assert f"log.dirs={image.root}/var/lib/kraft " in shown


def test_another_tool_names_the_command_to_use(image: Image) -> None:
    done = image.run(f"{image.root}/opt/kafka/bin/kafka-transactions.sh", "--list")
    assert (done.returncode, done.stderr) == (
        1,
        "error: kafka-transactions is not in this image. Use `kraft transactions`.\n",
    )


def test_log4js_level_applies_after_the_warnings_about_the_settings(image: Image) -> None:
    with image.serving(
        ENTRY_POINT, variables=single_node()[1] | {"KAFKA_LOG4J_ROOT_LOGLEVEL": "error"}
    ) as log:
        assert "ALL RECORDS ARE LOST" in log
        assert "node.ready" not in log
        assert "KAFKA_LOG4J_ROOT_LOGLEVEL" not in log


@pytest.mark.parametrize(("arguments", "status"), [((), 0), (("sleep", "600"), 143)])
def test_a_sigterm_during_pythons_start_is_not_lost(
    arguments: tuple[str, ...], status: int, image: Image
) -> None:
    """The signal comes from a module that Python loads before the launcher. Only process 1 could lose it."""
    as_first_process = ("unshare", "--map-root-user", "--pid", "--kill-child")
    if image.run(*as_first_process, "true").returncode:
        pytest.skip("needs namespaces")
    (image.root / "sitecustomize.py").write_text("import os; os.kill(os.getpid(), 15)")
    variables = single_node()[1] | {"PYTHONPATH": str(image.root)}
    assert image.run(*as_first_process, ENTRY_POINT, *arguments, variables=variables).returncode == status
