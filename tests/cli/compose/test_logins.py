"""The logins of test set-ups, on loopback and for callers in containers."""

import base64
import json
import re
import time
import urllib.error
import urllib.request

import pytest
import trustme
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from kraft.launch.children import reserve_port
from tests.cli.compose.files import (
    OAUTH_ENTRY,
    PLAIN_ENTRY,
    file_of,
    kafka,
    listeners_in,
    planned,
    settings_of,
    write,
)
from tests.cli.dev_process import dev_cluster
from tests.security.sasl.test_unsigned_tokens import unsigned
from tests.waiting import PATIENCE

OTHER_ADDRESS = "127.0.0.2"
"""Reaches a port on all interfaces, and no port of `localhost`."""
FILES = {
    "s/broker.jaas": f"""
        KafkaServer {{ PlainLoginModule required user_outer="pw"; }};
        inner.KafkaServer {{ {PLAIN_ENTRY} }};
    """,
    "s/registry.jaas": 'Realm { jetty.PropertyFileLoginModule required file="/s/users"; };',
    "s/users": """
        plain: one,user
        hashed: MD5:5f4dcc3b5aa765d61d8327deb882cf99, other, user
        mixed: OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v,user
        guest: one,other
    """,
}


def registry(port: int = 0, **variables: str) -> dict:
    variables = {
        "AUTHENTICATION_METHOD": "BASIC",
        "AUTHENTICATION_REALM": "Realm",
        "AUTHENTICATION_ROLES": "admin,user",
        "OPTS": "-Djava.security.auth.login.config=/s/registry.jaas",
        **variables,
    }
    return {
        "image": "confluentinc/cp-schema-registry:5.5.3",
        "ports": [f"{port}:8081"],
        "volumes": ["./s:/s"],
        "environment": {f"SCHEMA_REGISTRY_{name}": text for name, text in variables.items()},
    }


def call(url: str, login: str = "", schema: str | None = None, header: str = ""):
    header = header or (login and f"Basic {base64.b64encode(login.encode()).decode()}")
    body = schema and json.dumps({"schema": f'"{schema}"'}).encode()
    headers = {"Content-Type": "application/json", **({"Authorization": header} if header else {})}
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with without_proxy.open(urllib.request.Request(url, body, headers), timeout=PATIENCE) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)


def advertised_at(address: str, login: dict[str, object]) -> str:
    """The broker's address as a client learns it, or the reason why the login is refused."""
    errors = []
    common = {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "log_level": 0}
    admin = AdminClient({**common, **login, "error_cb": errors.append})
    for _ in range(int(PATIENCE)):
        admin.poll(0)
        if refusals := [each.str() for each in errors if each.name() == "_AUTHENTICATION"]:
            return refusals[0]
        try:
            (broker,) = admin.list_topics(timeout=1).brokers.values()
        except KafkaException:
            continue
        return f"{broker.host}:{broker.port}"
    raise TimeoutError(errors)


@pytest.mark.cluster
@pytest.mark.linux
@pytest.mark.usefixtures("preferred_ports")
def test_containers_meet_the_logins_of_the_file_but_no_unsigned_token_passes(tmp_path):
    outer, inner, http, rest = (reserve_port() for _ in range(4))
    node = kafka(
        {"ports": [f"{outer}:1"], "volumes": ["./s:/s"]},
        LISTENERS=f"OUTER://:1,INNER://:{inner}",
        ADVERTISED_LISTENERS=f"OUTER://localhost:{outer},INNER://kafka:{inner}",
        LISTENER_SECURITY_PROTOCOL_MAP="OUTER:SASL_PLAINTEXT,INNER:SASL_PLAINTEXT",
        SASL_ENABLED_MECHANISMS="PLAIN,OAUTHBEARER",
        LISTENER_NAME_OUTER_OAUTHBEARER_SASL_JAAS_CONFIG=OAUTH_ENTRY,
        LISTENER_NAME_INNER_OAUTHBEARER_SASL_JAAS_CONFIG=OAUTH_ENTRY,
        OPTS="-Djava.security.auth.login.config=/s/broker.jaas",
    )
    write(tmp_path, {"compose.yaml": file_of(kafka=node, registry=registry(http)), **FILES})
    token = unsigned({"sub": "ann", "exp": time.time() + 3600})
    oauth = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 3600)}
    plain = {"sasl.mechanism": "PLAIN", "sasl.password": "pw"}
    flags = ("--port", "9092", "--compose", ".", "--container-host", OTHER_ADDRESS, "--rest-port", str(rest))
    with dev_cluster(*flags, temporary=tmp_path) as (_, printed):
        twin = f"{OTHER_ADDRESS}:{inner}"
        url = f"http://{OTHER_ADDRESS}:{http}"
        assert advertised_at(f"localhost:{outer}", oauth) == f"localhost:{outer}"
        assert advertised_at(twin, {**plain, "sasl.username": "ann"}) == twin
        assert "Invalid username" in advertised_at(twin, {**plain, "sasl.username": "outer"})
        assert "Unsupported SASL mechanism" in advertised_at(twin, oauth)
        assert call(f"{url}/subjects/s/versions", "plain:one", "string") == {"id": 1}
        assert call(f"{url}/subjects/s", "hashed:password", "int")["message"] == "Schema not found"
        assert call(f"{url}/subjects", "mixed:password") == ["s"]
        for login in ("", "plain:two", "guest:one", "ann:pw", "hashed:MD5:5f4dcc3b5aa765d61d8327deb882cf99"):
            assert call(f"{url}/subjects", login) == {"error_code": 401, "message": "Unauthorized"}
        assert call(f"http://127.0.0.1:{rest}/topics", header=f"Bearer {token}")["error_code"] // 100 in {
            4,
            401,
        }
        with pytest.raises(urllib.error.URLError, match="refused"):
            call(f"http://{OTHER_ADDRESS}:{rest}/topics")
    text = "".join(printed)
    assert f"these ports: {inner} (kafka, SASL_PLAINTEXT), {http} (registry, HTTP with logins)\n" in text
    assert f"the unsigned tokens of listener INNER, port {rest} (--rest-port)\n" in text
    assert f"from containers: {twin}\n" in text


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ({"AUTHENTICATION_METHOD": "BEARER"}, "logins by BEARER"),
        ({"AUTHENTICATION_REALM": "Other"}, "the section Other"),
        ({"AUTHENTICATION_ROLES": "nobody"}, "no user has one of"),
        ({"AUTHENTICATION_METHOD": "NONE", "RESOURCE_EXTENSION_CLASS": "a.Security"}, "a Java plugin"),
        ({"AUTHENTICATION_METHOD": "NONE", "LISTENERS": "https://:8081"}, "only TLS"),
    ],
)
def test_a_registry_whose_logins_cannot_be_kept_stays_closed(tmp_path, variables, reason):
    text = file_of(k=kafka(), registry=registry(7, **variables))
    (prepared,), (line,) = planned(tmp_path, text, FILES)
    assert prepared.cluster.registry_url() is None
    assert re.match(rf"warning: registry stays closed \(port 7\): .*{reason}", line)
    (prepared,), _ = planned(tmp_path, text, FILES, registry_port=0, container_host="host")
    assert settings_of(prepared)["schema.registry.listener"].startswith("localhost:")


def test_a_registry_with_a_file_of_settings_stays_closed(tmp_path):
    service = {"image": "bitnami/schema-registry", "volumes": ["./s:/bitnami/schema-registry/etc"]}
    _, (line,) = planned(tmp_path, file_of(k=kafka(), registry=service))
    assert "registry stays closed: dev has not read the file /bitnami/schema-registry/etc" in line


def test_only_listeners_for_containers_get_a_twin_and_tls_keeps_its_name(tmp_path):
    node = kafka(
        {"ports": ["1:1"], "volumes": ["./s:/s"]},
        LISTENERS="HOST://:1,HIDDEN://127.0.0.1:2,TLS://:3",
        ADVERTISED_LISTENERS="HOST://localhost:1,HIDDEN://kafka:2,TLS://kafka:3",
        LISTENER_SECURITY_PROTOCOL_MAP="HOST:PLAINTEXT,HIDDEN:PLAINTEXT,TLS:SSL",
        LISTENER_NAME_TLS_SSL_KEYSTORE_LOCATION="/s/key.pem",
        LISTENER_NAME_TLS_SSL_CLIENT_AUTH="required",
    )
    store = trustme.CA().issue_cert("kafka").private_key_and_cert_chain_pem.bytes().decode()
    (prepared,), _ = planned(tmp_path, file_of(k=node), {"s/key.pem": store}, container_host="host")
    assert list(listeners_in(prepared)) == ["HOST", "HIDDEN", "TLS", "CONTAINERS_TLS"]
    assert re.findall(r"(\w+)://:", settings_of(prepared)["listeners"]) == ["CONTAINERS_TLS"]
    assert settings_of(prepared)["listener.name.containers_tls.ssl.client.auth"] == "required"
    assert prepared.cluster.plan.container_bootstrap.startswith("kafka:")
