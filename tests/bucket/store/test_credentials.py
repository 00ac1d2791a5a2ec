"""A store's credentials come whole from one source. All logins are dummies, and all servers are local."""

import json
import os

import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kraft.server.object_store.opening import open_store
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET, STORE_ENDPOINT, STORE_OPTIONS
from tests.bucket.store.test_cloud import LOGINS

KEYS = {ACCESS_KEY: "alice", ACCESS_SECRET: "hunter22"}
AWS_SESSION = {"AWS_ACCESS_KEY_ID": "other", "AWS_SECRET_ACCESS_KEY": "other", "AWS_SESSION_TOKEN": "other"}


@pytest.fixture
async def request_with(monkeypatch, tmp_path):
    """A function that opens a store with some variables, and returns the URL and headers of its request."""
    seen = []

    async def respond(request):
        seen.append(f"{request.path_qs} {dict(request.headers)}")
        return web.Response(status=404)

    async def request_with(scheme, settings, variables):
        endpoint = f"http://127.0.0.1:{server.port}"
        for name in [name for name in os.environ if name.startswith(("AWS_", "GOOGLE_", "AZURE_"))]:
            monkeypatch.delenv(name)
        no_instance_metadata = {
            "HOME": str(tmp_path),
            "AWS_EC2_METADATA_DISABLED": "true",
            **dict.fromkeys(
                ("AWS_METADATA_ENDPOINT", "AZURE_MSI_ENDPOINT", "AZURE_AUTHORITY_HOST"), endpoint
            ),
            **dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_IP"), f"127.0.0.1:{server.port}"),
        }
        for name, value in (no_instance_metadata | variables).items():
            monkeypatch.setenv(name, value)
        # A store with other credentials must leave the environment as it was.
        await open_store(f"{scheme}://logs/first", LOGINS[scheme] | {STORE_ENDPOINT: endpoint})
        store = await open_store(f"{scheme}://logs/shop", settings | {STORE_ENDPOINT: endpoint})
        with pytest.raises(BucketError):
            await store.get("data/a")
        (request,) = seen
        return request

    async with RawTestServer(respond) as server:
        yield request_with


@pytest.mark.parametrize(
    ("scheme", "settings", "variables", "login"),
    [
        ("s3", KEYS, AWS_SESSION, "Credential=alice/"),
        ("s3", KEYS, {"AWS_TOKEN": "other", "AWS_REGION": "moon-1"}, "/moon-1/"),
        ("s3", KEYS, {"AWS_SKIP_SIGNATURE": "true"}, "Credential=alice/"),
        ("s3", KEYS | {STORE_OPTIONS: "session_token=own"}, AWS_SESSION, "'own'"),
        ("s3", {STORE_OPTIONS: "aws_access_key_id=alice,secret_access_key=x"}, AWS_SESSION, "=alice/"),
        ("az", KEYS, {"AZURE_STORAGE_TOKEN": "other"}, "SharedKey alice:"),
        ("az", KEYS, {"AZURE_CREDENTIAL_TYPE": "sas_token", "AZURE_STORAGE_SAS_KEY": "sig=other"}, "alice:"),
        (
            "az",
            {ACCESS_KEY: "alice", STORE_OPTIONS: "sas_key=sig=own"},
            {"AZURE_STORAGE_ACCOUNT_KEY": "otherkey"},
            "sig=own",
        ),
    ],
)
async def test_configured_credentials_take_nothing_from_another_login(
    request_with, scheme, settings, variables, login
):
    request = await request_with(scheme, settings, variables)
    assert login in request
    assert "other" not in request


@pytest.mark.parametrize(
    "variable",
    ["GOOGLE_BEARER_TOKEN", "GOOGLE_SERVICE_ACCOUNT", "SERVICE_ACCOUNT", "GOOGLE_APPLICATION_CREDENTIALS"],
)
async def test_a_configured_service_account_is_used_despite_another_login(request_with, variable):
    key = trustme.CA(key_type=trustme.KeyType.RSA).private_key_pem.bytes().decode()
    account = json.dumps({"private_key": key, "private_key_id": "1", "client_email": "alice@example.com"})
    assert "Bearer ey" in await request_with("gs", {ACCESS_SECRET: account}, {variable: "other"})


@pytest.mark.parametrize(
    ("scheme", "settings", "variables", "login"),
    [
        ("s3", {}, AWS_SESSION, "'x-amz-security-token': 'other'"),
        ("gs", {}, {"GOOGLE_BEARER_TOKEN": "other"}, "Bearer other"),
        ("az", {ACCESS_KEY: "alice"}, {"AZURE_STORAGE_TOKEN": "other"}, "Bearer other"),
    ],
)
async def test_without_configured_credentials_the_environment_counts(
    request_with, scheme, settings, variables, login
):
    assert login in await request_with(scheme, settings, variables)


@pytest.mark.parametrize(
    "half", [{ACCESS_KEY: "a"}, {ACCESS_SECRET: "a"}, {STORE_OPTIONS: "session_token=a"}]
)
async def test_half_a_login_is_not_completed_from_the_environment(request_with, half):
    with pytest.raises(BucketError, match="the credentials are incomplete"):
        await request_with("s3", half, AWS_SESSION)
