"""Settings that `dev` cannot read never become the defaults of an open broker."""

import pytest

from kraft.server.config import ConfigError
from tests.cli.compose.files import PLAIN_ENTRY, file_of, kafka, listeners_in, planned, settings_of

START = "/opt/kafka/bin/kafka-server-start.sh"
RUN = "exec /etc/kafka/docker/run"
SECURED = f"""
    listeners=SASL_PLAINTEXT://:9092
    sasl.enabled.mechanisms=PLAIN
    listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN_ENTRY}
"""
BUILT = {"build": "."}
COPY = "FROM apache/kafka AS base\nWORKDIR /w\nCOPY s.properties e.sh /w/\n"
SECURE = "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092"


def shell(script: str, **more) -> dict:
    return {"command": ["sh", "-c", script.replace("$", "$$")], **more}


def plan(folder, service, dockerfile="", **options):
    files = {"s.properties": SECURED, "Dockerfile": dockerfile, "e.sh": 'echo hi\nexec "$@"'}
    init = {"image": "busybox", "volumes": ["shared:/out"]}
    return planned(folder, file_of(k=kafka({"ports": ["9092:9092"], **service}), init=init), files, **options)


@pytest.mark.parametrize(
    ("service", "dockerfile"),
    [
        (BUILT, f'{COPY}CMD ["{START}", "/w/s.properties"]'),
        (BUILT, f"{COPY}FROM base\nRUN chmod +x e.sh\nENTRYPOINT {START} -daemon s.properties"),
        (BUILT, f'{COPY}ENTRYPOINT ["/w/e.sh"]\nCMD ["{START}", "s.properties"]'),
        ({"working_dir": "/w", "volumes": [".:/w"], "command": f"{START} s.properties"}, ""),
        (shell(f"cd /w && {START} ./s.properties", volumes=[".:/w"]), ""),
        ({"volumes": ["./s.properties:/broker.conf"], "command": f"{START} /broker.conf"}, ""),
    ],
)
def test_the_file_of_the_start_command_is_found(tmp_path, service, dockerfile):
    (prepared,), _ = plan(tmp_path, service, dockerfile)
    assert listeners_in(prepared) == {"SASL_PLAINTEXT": "SASL_PLAINTEXT"}


@pytest.mark.parametrize(
    ("service", "dockerfile", "part"),
    [
        ({"command": f"{START} s.properties"}, "", "the file s.properties"),
        ({"command": f"{START} /data/server.properties"}, "", "the file /data/server.properties"),
        (shell(f"{START} $FILE"), "", "the file …"),
        (shell(f"{START} /etc/kafka/server.properties $(cat /more)"), "", "some arguments"),
        (shell(f"if true; then {START} /etc/kafka/server.properties; else {RUN}; fi"), "", "which of its"),
        (shell(f". /env; {RUN}"), "", "the command env"),
        (shell(f"export $(cat /env); {RUN}"), "", "the command export"),
        (shell(f"python3 /generate.py; {RUN}"), "", "the command python3"),
        (shell(f"sed -i s/a/b/ /etc/kafka/docker/server.properties; {RUN}"), "", "the command sed"),
        (shell(f"echo export {SECURE} >> /etc/kafka/docker/configure; {RUN}"), "", "the command echo"),
        (shell(f"[ -f /a ] && echo a=b >> /etc/kafka/kafka.properties; {RUN}"), "", "kafka.properties"),
        (shell(f"cp /baked/server.properties /mnt/shared/config/; {RUN}"), "", "config/server.properties"),
        (shell(f"{{ echo a=b; }} >> /etc/kafka/kafka.properties; {RUN}"), "", "the command :"),
        (shell(f"for a in b; do echo $a; done 1>> /etc/kafka/kafka.properties; {RUN}"), "", "the command :"),
        (shell(f"sed -i s/PASSWORD/x/ /logins.conf; {RUN}"), "", "the command sed"),
        ({"command": "/usr/local/bin/serve"}, "", "the command serve"),
        ({"volumes": ["./no.properties:/mnt/shared/config/server.properties"]}, "", "config/server.prop"),
        ({"volumes": ["shared:/mnt/shared/config"]}, "", "the file /mnt/shared/config/server.properties"),
        ({"volumes": ["./e.sh:/etc/kafka/docker/run"]}, "", "the script /etc/kafka/docker/run"),
        ({"volumes": [".:/docker-entrypoint-initdb.d"]}, "", "the script /docker-entrypoint-initdb.d"),
        ({"image": "example/secured-kafka:1"}, "", "the settings in the image example/secured-kafka:1"),
        ({"build": "./missing"}, "", "Dockerfile"),
        (BUILT, f"{COPY}RUN cat s.properties >> /etc/kafka/docker/server.properties", "RUN cat in its"),
        (BUILT, f"{COPY}COPY --from=x /s /etc/kafka/docker/server.properties", "docker/server.properties"),
    ],
)
def test_a_part_that_was_not_read_closes_the_node_until_set_stands_in(tmp_path, service, dockerfile, part):
    with pytest.raises(ConfigError) as raised:
        plan(tmp_path, service, dockerfile)
    (line,) = raised.value.mistakes
    assert line.startswith("k stays closed (port 9092): dev has not read ")
    assert part in line
    assert "--set k:listeners=" in line
    (prepared,), _ = plan(
        tmp_path, service, dockerfile, sets=[f"k:{each}" for each in SECURED.strip().split("\n    ")]
    )
    assert listeners_in(prepared) == {"SASL_PLAINTEXT": "SASL_PLAINTEXT"}


@pytest.mark.parametrize(
    "script",
    [
        f'if [ -n "$LOGINS" ]; then export {SECURE}; fi; {RUN}',
        f'[ -n "$LOGINS" ] &&\n export {SECURE}; {RUN}',
        f"test -f /a || {{ echo; export {SECURE}; }}; {RUN}",
        f"if true; then for a in b; do export {SECURE}; done; fi; {RUN}",
        f"export KAFKA_LISTENERS=$(cat /listeners); {RUN}",
        f"{START} /etc/kafka/server.properties --override listeners=$1",
    ],
)
def test_a_value_that_only_a_run_could_tell_names_its_key(tmp_path, script):
    with pytest.raises(ConfigError, match=r"^k stays closed .* --set k:listeners=VALUE\.$"):
        plan(tmp_path, shell(script))
    assert plan(tmp_path, shell(script), sets=["k:listeners=PLAINTEXT://:9092"])


@pytest.mark.parametrize(
    "script",
    [
        "export CLUSTER_ID=$(kafka-storage random-uuid) LATER=$1",
        "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://$(hostname -i):9092",
        "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure",
        'echo "kafka-storage format -t $(id) -c /etc/kafka/kafka.properties" >> /etc/confluent/docker/ensure',
        "(sleep 9; kafka-acls --add --command-config /admin.properties) & KAFKA_BROKER_RACK=b cub zk-ready",
        "apk add curl; until nc -z zookeeper 2181; do sleep 1; done",
    ],
)
def test_usual_scripts_that_change_no_setting_close_nothing(tmp_path, script):
    (prepared,), _ = plan(tmp_path, shell(f"cd / && export KAFKA_BROKER_RACK=a\n{script}\n{RUN}"))
    assert settings_of(prepared)["broker.rack"] == "a"


@pytest.mark.parametrize(
    ("image", "partitions", "rack"),
    [
        ("confluentinc/cp-kafka:7.0.1", "2", "plain"),
        ("mirror.example:5000/apache/kafka", "2", "plain"),
        ("docker.io/bitnami/kafka:3.7", "2", "cfg"),
        ("localhost/kraft-node", "3", "cfg"),
    ],
)
def test_each_image_reads_its_own_variables(tmp_path, image, partitions, rack):
    variables = {
        "NUM_PARTITIONS": 2,
        "CFG_NUM_PARTITIONS": 3,
        "BROKER_RACK": "plain",
        "CFG_BROKER_RACK": "cfg",
    }
    (prepared,), _ = planned(tmp_path, file_of(k=kafka({"image": image}, **variables)))
    assert (settings_of(prepared)["num.partitions"], settings_of(prepared)["broker.rack"]) == (
        partitions,
        rack,
    )
