"""The `object.storage.*` keys of a node."""

import pytest

from kafkawire.errors import KafkaError
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.config import ConfigError, Setting, build_config
from metadata.configs import bucket_keys as keys
from metadata.configs.keys import broker_key, parse_value
from metadata.configs.store_urls import StoreUrl
from metadata.image import EMPTY_IMAGE
from metadata.records import ConfigRecord, ConfigResourceType
from metadata.replay import rebuild


def configured(values):
    given = {"node.id": "1", "log.dirs": "/data/logs", **values}
    return build_config({name: Setting(text, "here") for name, text in given.items()})


@pytest.mark.parametrize(
    ("text", "normal"),
    [
        (" S3://logs//a/./b/ ", "s3://logs/a/b"),
        ("gs://logs/", "gs://logs"),
        ("az://logs/100%", "az://logs/100%25"),
        ("file://localhost/a b/ü@", "file:///a%20b/%C3%BC%40"),
        ("file:///a%2520%3f", "file:///a%2520%3F"),
    ],
)
def test_a_url_has_one_normal_form(text, normal):
    assert str(StoreUrl.parse(text)) == str(StoreUrl.parse(normal)) == normal


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        (keys.STORE_URL, "/mnt/backup", "begins with s3://"),
        (keys.STORE_URL, "file://backup/shop", "absolute path"),
        (keys.STORE_URL, "file:///", "absolute path"),
        (keys.STORE_URL, "s3:///shop", "Name the bucket"),
        (keys.STORE_URL, "s3://host:9000/logs", "object.storage.endpoint"),
        (keys.STORE_URL, "s3://alice:hunter2/x@logs/shop", "takes no credentials"),
        (keys.STORE_URL, "az://logs?sig=hunter2", "takes no options"),
        (keys.STORE_URL, "s3://logs/a/%2e%2e/b", "without /../"),
        (keys.STORE_URL, "s3://logs/%ff", "printable"),
        (keys.STORE_URL, "s3://logs/" + "ü" * 200, "at most 700"),
        (keys.STORE_ENDPOINT, "127.0.0.1:9000", "https://host"),
        (keys.STORE_ENDPOINT, "http://127.0.0.1:99999", "https://host"),
        (keys.STORE_ENDPOINT, "http://alice:hunter2@127.0.0.1", "without credentials"),
        (keys.STORE_REGION, "eu west", "without spaces"),
        (keys.STORE_OPTIONS, "hunter2", "name=value"),
        (keys.SECRETS_KEY, "hunter2", "16 characters"),
    ],
)
def test_a_bad_value_gets_one_line_without_its_secret(name, text, words):
    with pytest.raises(ConfigError, match=words) as static:
        configured({name: text})
    with pytest.raises(KafkaError, match=words) as dynamic:
        parse_value(broker_key(name), text)
    (line,) = f"{static.value} {dynamic.value}".splitlines()
    assert "hunter2" not in line


@pytest.mark.parametrize("path", ["/data", "/data/logs", "/data/logs/backup"])
def test_a_backup_shares_no_directory_with_the_logs(path):
    with pytest.raises(ConfigError, match="would share a directory"):
        configured({keys.STORE_URL: f"file://{path}"})
    assert configured({keys.STORE_URL: "file:///data/logs-backup"})


def test_dynamic_values_override_static_secrets():
    static = {keys.ACCESS_SECRET: "old", keys.STORE_OPTIONS: "a=b,c, d=e=", keys.STORE_REGION: "eu"}
    config = configured(static)
    assert static.keys() & config.static.keys() == {keys.STORE_REGION}
    settings = BrokerConfiguration(1, config.static, secrets=config.secrets).store_settings
    assert settings(EMPTY_IMAGE) == static
    assert keys.parse_options(static[keys.STORE_OPTIONS]) == {"a": "b,c", "d": "e="}
    image = rebuild(EMPTY_IMAGE, [ConfigRecord(ConfigResourceType.BROKER, "", keys.ACCESS_SECRET, "new")], 0)
    assert settings(image) == static | {keys.ACCESS_SECRET: "new"}
