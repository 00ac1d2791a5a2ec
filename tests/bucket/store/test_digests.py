"""No put succeeds unless the store has the bytes that were sent. Each store has a loopback endpoint."""

import base64
import hashlib
import os
import re
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kraft.server.object_store import cloud, digest_trials
from kraft.server.object_store.cloud_options import cloud_options
from kraft.server.object_store.opening import open_store
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import STORE_ENDPOINT, STORE_OPTIONS
from tests.bucket.store.test_cloud import store_at

DATA = b"acknowledged records"
CLOUDS = [
    ("s3", {}),
    ("s3", {STORE_OPTIONS: "checksum_algorithm="}),
    ("s3", {STORE_OPTIONS: "checksum_algorithm=,unsigned_payload=true"}),
    ("gs", {}),
    ("az", {}),
]
CRC = "crc64nvme"
SHA = "sha256"
SIGNATURE = "signature"
ALL = (CRC, SHA, SIGNATURE)
CHECKS = [ALL, (SHA, SIGNATURE), (SIGNATURE,), ()]


@pytest.fixture(autouse=True)
def no_retries(monkeypatch):
    monkeypatch.setitem(cloud._RETRIES, "max_retries", 0)


def crc64nvme(data):
    crc = (1 << 64) - 1
    ones = crc
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x9A6C9329AC4BC9B5 * (crc & 1)
    return (crc ^ ones).to_bytes(8, "big")


def refusal(status, code):
    return web.Response(status=status, text=f"<Error><Code>{code}</Code></Error>")


class BadNetworkStore:
    """Holds one object, and verifies the digests in `checks`. One bit changes in the next `flips` puts.

    `requests` has the digests of each put, and the method of each other request. `refuses` has the responses
    to puts with a certain digest.
    """

    def __init__(self, flips=0, *, checks=ALL, etag_is_md5=False, refuses=()):
        self.flips = flips
        self.checks = checks
        self.etag_is_md5 = etag_is_md5
        self.refuses = dict(refuses)
        self.content = None
        self.requests = []

    async def respond(self, request):
        body = await request.read()
        if request.method == "PUT":
            return self.store(request.headers, body)
        self.requests.append(request.method)
        if request.method == "GET":
            headers = {"ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
            return web.Response(body=self.content, headers=headers)
        self.content = None
        return web.Response(status=404)

    def store(self, headers, body):
        sent = {
            each: base64.b64decode(checksum)
            for each in (CRC, SHA)
            if (checksum := headers.get(f"x-amz-checksum-{each}"))
        }
        if re.fullmatch("[0-9a-f]{64}", signed := headers.get("x-amz-content-sha256", "")):
            sent[SIGNATURE] = bytes.fromhex(signed)
        self.requests.append(tuple(sent))
        if self.flips:
            self.flips = self.flips - 1
            body = bytes([body[0] ^ 1]) + body[1:]
        for kind, digest in sent.items():
            if kind in self.refuses:
                return refusal(*self.refuses[kind])
            right = crc64nvme(body) if kind == CRC else hashlib.sha256(body).digest()
            if kind in self.checks and digest != right:
                return refusal(400, "XAmzContentSHA256Mismatch" if kind == SIGNATURE else "BadDigest")
        self.content = body
        etag = hashlib.md5(body, usedforsecurity=False).hexdigest() if self.etag_is_md5 else "0x8D"
        return web.Response(headers={"ETag": f'"{etag}"'})

    @asynccontextmanager
    async def opened(self, scheme="s3", settings=()):
        async with RawTestServer(self.respond) as server:
            yield await store_at(f"http://127.0.0.1:{server.port}", scheme, settings)

    async def put(self, scheme, settings):
        async with self.opened(scheme, settings) as store:
            await store.put("data/a", DATA)

    async def requests_of_put(self, store):
        self.requests = []
        await store.put("data/a", DATA)
        assert self.content == DATA
        return self.requests


@pytest.mark.parametrize("checks", CHECKS)
@pytest.mark.parametrize(("scheme", "settings"), CLOUDS)
async def test_a_put_that_changes_on_its_way_is_sent_again(scheme, settings, checks):
    server = BadNetworkStore(flips=1, checks=checks)
    async with server.opened(scheme, settings) as store:
        await server.requests_of_put(store)
        server.flips = 1  # the trial may have taken the first flip
        await server.requests_of_put(store)


@pytest.mark.parametrize("checks", [ALL, ()])
@pytest.mark.parametrize(("scheme", "settings"), CLOUDS)
async def test_a_put_that_always_changes_fails_and_leaves_no_object(scheme, settings, checks):
    server = BadNetworkStore(flips=100, checks=checks)
    with pytest.raises(BucketError, match="altered in transit"):
        await server.put(scheme, settings)
    assert server.content is None


@pytest.mark.parametrize(
    ("behaviour", "options", "requests"),
    [
        ({}, "", [(CRC,)]),
        ({}, "allow_invalid_certificates=false", [(CRC,)]),
        ({"checks": (SHA, SIGNATURE)}, "", [(SHA, SIGNATURE)]),
        ({"checks": (), "etag_is_md5": True}, "", [(CRC,)]),
        ({"checks": ()}, "", [(CRC,), "GET"]),
        ({"refuses": {CRC: (400, "InvalidDigest")}}, "", [(SHA, SIGNATURE)]),
        ({"refuses": {CRC: (403, "AccessDenied")}}, "", [(SHA, SIGNATURE)]),
        ({"refuses": {CRC: (501, "NotImplemented")}}, "", [(SHA, SIGNATURE)]),
        ({"refuses": {CRC: (400, "InvalidArgument")}, "checks": ()}, "", [(SHA, SIGNATURE), "GET"]),
        ({"refuses": {CRC: (500, "InternalError")}}, "", [(SHA, SIGNATURE), "GET"]),
        ({}, "checksum_algorithm=sha256", [(SHA, SIGNATURE)]),
        ({}, "aws_unsigned_payload=false", [(SHA, SIGNATURE)]),
        ({"etag_is_md5": True}, "checksum_algorithm=", [(SIGNATURE,)]),
    ],
)
async def test_a_put_carries_the_cheapest_digest_that_the_store_verifies(behaviour, options, requests):
    server = BadNetworkStore(**behaviour)
    async with server.opened(settings={STORE_OPTIONS: options}) as store:
        await server.requests_of_put(store)
        assert await server.requests_of_put(store) == requests


async def test_an_md5_from_google_needs_no_download():
    server = BadNetworkStore(etag_is_md5=True)
    await server.put("gs", {})
    assert server.requests == [()]


async def test_a_store_that_ceases_to_verify_is_noticed_by_the_next_trial(monkeypatch):
    monkeypatch.setattr(digest_trials, "TRUSTED_FOR", 0)
    server = BadNetworkStore()
    async with server.opened() as store:
        assert "GET" not in await server.requests_of_put(store)
        server.checks = ()
        assert "GET" in await server.requests_of_put(store)


async def test_a_trial_without_a_result_is_repeated(monkeypatch):
    monkeypatch.setattr(digest_trials, "RETRY_AFTER", 0)
    server = BadNetworkStore(refuses={CRC: (503, "SlowDown")})
    async with server.opened() as store:
        await server.requests_of_put(store)
        server.refuses = {}
        await server.requests_of_put(store)
        assert await server.requests_of_put(store) == [(CRC,)]


@pytest.mark.parametrize(
    ("endpoint", "options", "variables", "is_protected"),
    [
        ("", "", {}, True),
        ("https://s3.example.com", "", {"https_proxy": "http://proxy.example.com"}, True),
        ("http://127.0.0.1:9000", "", {}, True),
        ("http://[::1]:9000", "", {}, True),
        ("http://s3.example.com", "", {}, False),
        ("http://192.0.2.1", "", {}, False),
        ("http://127.0.0.1:9000", "", {"HTTP_PROXY": "http://proxy.example.com"}, False),
        ("http://127.0.0.1:9000", "proxy_url=http://proxy.example.com", {}, False),
        ("https://s3.example.com", "allow_invalid_certificates=true", {}, False),
        ("https://s3.example.com", "", {"AWS_ALLOW_INVALID_CERTIFICATES": "1"}, False),
        ("", "aws_endpoint=http://s3.example.com,aws_allow_http=true", {}, False),
    ],
)
def test_the_payload_is_signed_unless_its_path_is_protected(endpoint, options, variables, is_protected):
    chosen = cloud_options("s3", {STORE_ENDPOINT: endpoint, STORE_OPTIONS: options}, variables)
    assert chosen.digests == ((CRC, "true"),) * is_protected + ((SHA, "false"),)


async def test_a_folder_refuses_a_file_that_the_volume_has_changed(tmp_path, monkeypatch):
    store = await open_store((tmp_path / "bucket").as_uri(), {})
    await store.put("data/intact", DATA)
    sync = os.fsync

    def sync_on_a_bad_volume(descriptor):
        os.pwrite(descriptor, b"A", 0)
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", lambda fd: (sync if os.path.isdir(fd) else sync_on_a_bad_volume)(fd))
    with pytest.raises(BucketError, match="different bytes"):
        await store.put("data/changed", DATA)
    assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == ["intact"]
