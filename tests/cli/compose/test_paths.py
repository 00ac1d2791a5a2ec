"""A path in a service's settings is the container's."""

import re
from pathlib import Path

import pytest

from kraft.client.security.jaas import parse_modules, parse_sections
from kraft.server.config import ConfigError
from tests.cli.compose.files import PLAIN_ENTRY, file_of, kafka, planned, settings_of, write

PROVIDERS = {
    "CONFIG_PROVIDERS": "file,dir",
    "CONFIG_PROVIDERS_FILE_CLASS": "org.apache.kafka.common.config.provider.FileConfigProvider",
    "CONFIG_PROVIDERS_DIR_CLASS": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    "CONFIG_PROVIDERS_DIR_PARAM_ALLOWED_PATHS": "/m,/tmp,/private",
}
MOUNTED = {"volumes": ["./m:/m"]}
LOGINS = {"LISTENERS": "SASL_PLAINTEXT://:1", "SASL_ENABLED_MECHANISMS": "PLAIN"}


def test_providers_read_mounted_files(tmp_path):
    node = kafka(MOUNTED, BROKER_RACK="$${file:/m/a.properties:x}-$${dir:/m:b}", **PROVIDERS)
    (prepared,), _ = planned(tmp_path, file_of(k=node), {"m/a.properties": "x=east", "m/b": "one\n"})
    assert settings_of(prepared)["broker.rack"] == "east-one"


@pytest.mark.parametrize(
    "variables",
    [
        {"BROKER_RACK": "$${file:HOST/secret:x}", **PROVIDERS},
        {"BROKER_RACK": "$${file:/m/../../../../../../../../..HOST/secret:x}", **PROVIDERS},
        {"BROKER_RACK": "$${file:/m/link:x}", **PROVIDERS},
        {"OPTS": "-Djava.security.auth.login.config=HOST/jaas", **LOGINS},
        {"ADVERTISED_LISTENERS": "SSL://localhost:1", "SSL_KEY_CREDENTIALS": "HOST/secret"},
    ],
)
def test_a_file_that_nothing_mounts_is_not_read(tmp_path, variables):
    write(tmp_path, {"secret": "x=y", "jaas": f"KafkaServer {{ {PLAIN_ENTRY} }};", "m/other": ""})
    (tmp_path / "m/link").symlink_to(tmp_path / "secret")
    node = kafka(MOUNTED, **{name: text.replace("HOST", str(tmp_path)) for name, text in variables.items()})
    with pytest.raises(ConfigError, match=r"is not mounted|not a readable file|names no readable file"):
        planned(tmp_path, file_of(k=node))


def test_paths_in_jaas_entries_and_in_krb5_conf_lead_to_copies(tmp_path):
    entry = 'Krb5LoginModule required keyTab="file:/m/k.keytab" principal="a\\"b";'
    node = kafka(
        {"working_dir": "/m", "volumes": ["./m:/m", "./m/krb5.conf:/etc/krb5.conf"]},
        OPTS="-Djava.security.auth.login.config=jaas",
        LISTENER_NAME_OTHER_GSSAPI_SASL_JAAS_CONFIG=entry,
        **LOGINS,
    )
    files = {
        "m/k.keytab": "keys",
        "m/jaas": f"KafkaServer {{ {entry} {PLAIN_ENTRY} }};",
        "m/krb5.conf": "includedir /etc\ninclude /usr/other\n[libdefaults]\n",
    }
    (prepared,), _ = planned(tmp_path, file_of(k=node), files)
    settings = settings_of(prepared)
    of_file = parse_sections(Path(settings["java.security.auth.login.config"]).read_text())["KafkaServer"]
    for module in (of_file[0], *parse_modules(settings["listener.name.other.gssapi.sasl.jaas.config"])):
        assert Path(module.options["keyTab"]).read_text() == "keys"
        assert module.options["principal"] == 'a"b'
    included = re.findall(r"include\w* (.*)", Path(settings["java.security.krb5.conf"]).read_text())
    assert included == [str(tmp_path / "data/k.files/etc")]


def test_a_bucket_lies_below_the_directory_of_dev_and_is_shared_as_its_volume(tmp_path):
    def broker(volume: str, point: str) -> dict:
        node = kafka({"volumes": [f"{volume}:{point}"]}, ZOOKEEPER_CONNECT=volume)
        node["environment"]["KRAFT_OBJECT_STORAGE_URL"] = f"file://{point}/shop"
        return node

    (one, two), _ = planned(tmp_path, file_of(a=broker("v", "/a"), b=broker("v", "/b"), c=broker("w", "/a")))
    a, b, c = (settings_of(*each)["object.storage.url"] for each in ((one, 0), (one, 1), (two, 0)))
    assert a == b != c
    assert a.startswith(f"{(tmp_path / 'data').as_uri()}/")
