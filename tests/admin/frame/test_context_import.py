"""`kraft context import` reads the files of rpk, kcat and Java clients."""

from pathlib import Path

import pytest

from cli.contexts.store import ClusterContext, editing_contexts, load_contexts
from tests.admin.support import CommandRunner

RPK = """\
version: 5
current_profile: prod eu
profiles:
    - name: prod eu
      from_cloud: false
      kafka_api:
        brokers:
            - 127.0.0.1:1
            - localhost
        sasl:
            user: no
            password: 0123
      admin_api: {}
      schema_registry:
        addresses: [localhost]
        tls: {}
    - name: local
      kafka_api: {}
"""
KCAT = """\
# staging
metadata.broker.list = 127.0.0.1:1
security.protocol=sasl_plaintext
sasl.mechanisms=PLAIN
sasl.password=a\\nb=#é\\
sasl.username=ann
"""
JAVA = """\
bootstrap.servers: SASL_PLAINTEXT://127.0.0.1:1
security.protocol=SASL_PLAINTEXT
sasl.jaas.config=PlainLoginModule required \\
    username="ann" password="\\u00e9";
ssl.endpoint.identification.algorithm=
group.id=billing
"""
EXPECTED = {
    RPK: {
        "bootstrap.servers": "127.0.0.1:1,localhost:9092",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": "no",
        "sasl.password": "0123",
        "schema.registry.url": "https://localhost:8081",
        "basic.auth.user.info": "no:0123",
    },
    KCAT: {
        "bootstrap.servers": "127.0.0.1:1",
        "security.protocol": "sasl_plaintext",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "ann",
        "sasl.password": "a\\nb=#é\\",
    },
    JAVA: {
        "bootstrap.servers": "127.0.0.1:1",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.jaas.config": 'PlainLoginModule required username="ann" password="é";',
        "ssl.check.hostname": "false",
    },
}


@pytest.mark.parametrize(
    ("encoding", "newline"), [("utf-8-sig", "\n"), ("utf-16", "\r\n"), ("latin-1", "\r")]
)
@pytest.mark.parametrize("text", list(EXPECTED), ids=["rpk", "kcat", "java"])
def test_a_file_is_read_as_its_own_tool_reads_it(
    offline_cli: CommandRunner, tmp_path: Path, text: str, encoding: str, newline: str
) -> None:
    file = tmp_path / "prod eu.txt"
    file.write_text(text, encoding, newline=newline)
    warnings = offline_cli("context import", file).stderr
    assert load_contexts().named("prod-eu").client_settings == EXPECTED[text]
    assert warnings.endswith("not connection settings: group.id\n") if text is JAVA else not warnings


def test_the_usual_files_are_found_and_replace_nothing_unasked(
    offline_cli: CommandRunner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KCAT_CONFIG", raising=False)
    offline_cli("context import", status=2)
    (tmp_path / ".config/rpk").mkdir(parents=True)
    (tmp_path / ".config/rpk/rpk.yaml").write_text(RPK)
    (tmp_path / ".config/kcat.conf").write_text(KCAT, "utf-8")
    with editing_contexts() as stored:
        stored.put(ClusterContext("kcat", "127.0.0.1:1", protected=True, cluster_id="known"))
    offline_cli("context import", status=1)
    assert load_contexts().names == ["kcat"]
    assert offline_cli("context import --overwrite -o name").stdout == "kcat\nlocal\nprod-eu\n"
    assert load_contexts().named("kcat").protected


def test_a_missing_certificate_is_a_warning(offline_cli: CommandRunner, tmp_path: Path) -> None:
    (tmp_path / "redpanda.yaml").write_text("rpk: {kafka_api: {tls: {truststore_file: ~/ca.pem}}}")
    assert (
        f"cannot read {tmp_path}/ca.pem" in offline_cli("context import", tmp_path / "redpanda.yaml").stderr
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("sasl.password=hunter2", "Pass --bootstrap-server"),
        ("kafka_api:\n  password: hunter2: x", "line 2 is not valid YAML"),
        ("kafka_api:\n  sasl: hunter2", "kafka_api.sasl"),
        ("profiles: []", "no profile"),
        ("\0\x1b\xff", "bootstrap.servers is not set"),
        ("bootstrap.servers=a:1;b:2", "is not host:port"),
    ],
)
def test_a_wrong_file_is_one_line(offline_cli: CommandRunner, tmp_path: Path, text: str, reason: str) -> None:
    (tmp_path / "file").write_text(text, "utf-8")
    (line,) = offline_cli("context import", tmp_path / "file", status=2).stderr.splitlines()
    assert reason in line
    assert "hunter2" not in line


def test_the_contexts_of_kafkactl_are_imported(offline_cli: CommandRunner, tmp_path: Path) -> None:
    (tmp_path / "config.yml").write_text(
        "contexts:\n  default:\n    brokers: [127.0.0.1:1]\n    tls: {enabled: false, ca: unused}\n"
        "  prod:\n    Brokers: [127.0.0.1:2, 127.0.0.1:3]\n    requestTimeout: 10s\n"
        "    tls: {enabled: true, insecure: false}\n"
        "    sasl: {enabled: true, username: ann, password: 0123, mechanism: scram-sha512}\n"
        "    avro: {schemaRegistry: 'localhost:8081'}\ncurrent-context: default\n"
    )
    assert offline_cli("context import", tmp_path / "config.yml").stderr == ""
    assert load_contexts().named("default").client_settings == {"bootstrap.servers": "127.0.0.1:1"}
    assert load_contexts().named("prod").client_settings == {
        "bootstrap.servers": "127.0.0.1:2,127.0.0.1:3",
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "ann",
        "sasl.password": "0123",
        "schema.registry.url": "http://localhost:8081",
    }


def test_known_keys_without_a_dot_are_named(offline_cli: CommandRunner, tmp_path: Path) -> None:
    (tmp_path / "app").write_text("bootstrap.servers=127.0.0.1:1\nacks=all\nretries=3\nhunter2\n")
    assert offline_cli("context import", tmp_path / "app").stderr.endswith(
        "not connection settings: acks, retries, a line\n"
    )
