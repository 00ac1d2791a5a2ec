"""Translates the `object.storage.*` keys into obstore's options. obstore also reads the environment."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from kraft.server.object_store.cloud_credentials import check_complete
from kraft.server.object_store.s3_digests import S3Digest, is_path_protected, take_digests
from metadata.configs.bucket_keys import (
    ACCESS_KEY,
    ACCESS_SECRET,
    STORE_ENDPOINT,
    STORE_OPTIONS,
    STORE_REGION,
    check_endpoint,
    parse_options,
)

_NAMES: Final = {
    "s3": {
        STORE_ENDPOINT: "endpoint",
        STORE_REGION: "region",
        ACCESS_KEY: "access_key_id",
        ACCESS_SECRET: "secret_access_key",
    },
    "gs": {STORE_ENDPOINT: "base_url", ACCESS_SECRET: "service_account_key"},
    "az": {STORE_ENDPOINT: "endpoint", ACCESS_KEY: "account_name", ACCESS_SECRET: "account_key"},
}
_ENDPOINT_VARIABLES: Final = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}
_CLIENT_OPTIONS: Final = (
    *("allow_", "connect_timeout", "http1_", "http2_", "pool_", "proxy_"),
    *("randomize_addresses", "read_timeout", "timeout", "user_agent"),
)
"""The beginnings of the names that belong to obstore's HTTP client."""


class CloudOptions(NamedTuple):
    """The options of the store and of its HTTP client. `endpoint` is empty for the cloud's own servers."""

    store: dict[str, str]
    client: dict[str, str]
    endpoint: str
    digests: tuple[S3Digest, ...] = ()
    """The digests that a put may carry, the cheapest first. obstore can send none to Google or Azure."""


def cloud_options(scheme: str, settings: Mapping[str, str], environment: Mapping[str, str]) -> CloudOptions:
    """Raises ValueError."""
    names = _NAMES[scheme]
    store = {}
    client = {"connect_timeout": "5s", "timeout": "60s"}
    for name, value in parse_options(settings.get(STORE_OPTIONS, "")).items():
        if name.startswith(_CLIENT_OPTIONS):
            client[name] = value
        else:
            store[name] = value
    store |= {name: settings[key] for key, name in names.items() if settings.get(key)}
    check_complete(scheme, store)
    endpoints = (store.get(names[STORE_ENDPOINT]), *map(environment.get, _ENDPOINT_VARIABLES[scheme]))
    if endpoint := next(filter(None, endpoints), "").rstrip("/"):
        check_endpoint(endpoint)
        store[names[STORE_ENDPOINT]] = endpoint
        client.setdefault("allow_http", str(endpoint.startswith("http://")).lower())
    if scheme != "s3":
        return CloudOptions(store, client, endpoint)
    if endpoint:
        store["aws_endpoint_url_s3"] = endpoint  # or the variable of this name would override the key
    digests = take_digests(store, is_protected=is_path_protected(endpoint, store, client, environment))
    return CloudOptions(store, client, endpoint, digests)
