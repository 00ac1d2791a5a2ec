"""Registries that are down, refuse, or hold unusable schemas."""

import asyncio
import ssl

import pytest
import trustme
from aiohttp.test_utils import RawTestServer

import kraft
from kraft.launch.children import reserve_port
from kraft.sdk.schemas import avro
from kraft.sdk.schemas.http_transport import MAX_RESPONSE_BYTES
from tests.sdk.schemas.samples import Order, read, written

ORDER = Order("a", 1)


async def test_other_addresses_and_later_attempts_are_tried(small) -> None:
    small.scripted = [(503, b"")]
    registry = kraft.SchemaRegistry(f"http://127.0.0.1:{reserve_port()}, {small.url}/")
    assert await written(registry.avro(Order), ORDER) == b"\0\0\0\0\1\2a\2"


async def test_only_a_lasting_conflict_is_an_incompatibility(small) -> None:
    serializer = kraft.SchemaRegistry(small.url).avro(Order)
    small.scripted = [(409, b'{"message": "An artifact already exists"}')]
    await written(serializer, ORDER)
    small.scripted = [(409, b'{"message": "cents has no default"}')] * 5
    with pytest.raises(kraft.IncompatibleSchemaError, match="cents has no default"):
        await written(serializer, ORDER)


async def test_a_silent_registry_is_given_up_without_showing_the_password(small) -> None:
    small.scripted = [None] * 5
    registry = kraft.SchemaRegistry(small.url.replace("//", "//me:hush@"), timeout=0.02)
    with pytest.raises(kraft.RegistryError, match=f"at {small.url}: timed out"):
        await written(registry.avro(Order), ORDER)


async def test_credentials_travel_over_tls(small) -> None:
    authority = trustme.CA()
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.issue_cert("127.0.0.1").configure_cert(serving)
    authority.configure_trust(trusting)
    server = RawTestServer(small.respond)
    await server.start_server(ssl=serving)
    async with server:
        for user, options in (("a:%40@", {}), ("", {"username": "a", "password": "@"})):
            registry = kraft.SchemaRegistry(
                f"https://{user}127.0.0.1:{server.port}", ssl_context=trusting, **options
            )
            await written(registry.avro(Order), ORDER)
    assert [request.headers["Authorization"] for request in small.requests] == ["Basic YTpA"] * 2


@pytest.mark.parametrize(
    ("status", "size", "message"),
    [
        (401, 0, "credentials"),
        (404, 1, "URL"),
        (200, 1, "not from a schema registry"),
        (200, MAX_RESPONSE_BYTES + 1, "16 MiB"),
    ],
)
async def test_a_refusal_does_not_count_as_a_bad_record(small, status: int, size: int, message: str) -> None:
    small.scripted = [(status, b"<" * size)]
    with pytest.raises(kraft.RegistryError, match=message):
        await kraft.SchemaRegistry(small.url).avro(Order).prepare_decoding([b"\0\0\0\0\1"])


@pytest.mark.parametrize("url", ["localhost:8081", "", "http://", "http://a:b", "http://["])
def test_a_wrong_url_is_refused(url: str) -> None:
    with pytest.raises(kraft.SettingsError, match="URL"):
        kraft.SchemaRegistry(url)


async def test_schemas_and_references_are_limited(small, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(avro, "MAX_WRITERS", 2)
    monkeypatch.setattr(avro, "MAX_REFERENCES", 2)
    references = [{"name": "a", "subject": "a", "version": number} for number in (4, 1, 2)]
    small.schemas = [{"schema": '"long"'}] * 3 + [{"schema": '"long"', "references": references}]
    serializer = kraft.SchemaRegistry(small.url).avro(int)
    for number in (1, 2, 1, 3, 1, 2):
        assert await read(serializer, number.to_bytes(5) + b"\2") == 1
    assert [request.url.name for request in small.requests] == ["1", "2", "3", "2"]
    with pytest.raises(ValueError, match="more than 2 references"):
        await read(serializer, b"\0\0\0\0\4\2")


async def test_a_bad_record_fails_alone(small, bootstrap: str, name: str) -> None:
    small.schemas = [{"schema": "{"}, {"schema": "{}", "schemaType": "JSON"}]
    bad = {
        b"": "zero byte",
        b"plain text": "zero byte",
        b"\0\0\0\0\1": "invalid",
        b"\0\0\0\0\2": "got a JSON schema",
        b"\0\0\0\0\3\x7e": "offset 4",
        b"\0\0\0\0\7": "no schema with id 7",
    }
    async with asyncio.timeout(30), kraft.connect(bootstrap) as k:
        orders = k.topic(name, value=kraft.SchemaRegistry(small.url).avro(Order))
        await orders.create(partitions=1)
        await k.topic(name).send_many(list(bad))
        await asyncio.gather(orders.send(ORDER), orders.send(ORDER))
        assert [request.path for request in small.requests] == [f"/subjects/{name}-value/versions"]
        async with orders.read() as records:
            for message in bad.values():
                with pytest.raises(kraft.DeserializationError, match=message):
                    _ = (await anext(records)).value
            assert (await anext(records)).value == ORDER


@pytest.mark.parametrize("same_reader", [False, True])
async def test_an_outage_neither_sends_nor_skips_a_record(small, bootstrap, name, same_reader) -> None:
    async with asyncio.timeout(30), kraft.connect(bootstrap) as k:
        orders = k.topic(name, value=kraft.SchemaRegistry(small.url).avro(Order))
        await orders.create(partitions=1)
        small.scripted = [(403, b"")]
        with pytest.raises(kraft.RegistryError):
            await orders.send(Order("refused", 0))
        await orders.send(ORDER)
        small.scripted = [(403, b"")]
        async with orders.read(group=name) as records:
            with pytest.raises(kraft.RegistryError):
                await anext(records)
            if same_reader:
                assert (await anext(records)).value == ORDER
                return
        async with orders.read(group=name) as records:
            assert (await anext(records)).value == ORDER


@pytest.mark.parametrize("password", ["/hush", "12/hush", "#hush", "?hush"])
def test_a_password_is_not_taken_for_a_path(password: str) -> None:
    with pytest.raises(kraft.SettingsError, match="password="):
        kraft.SchemaRegistry(f"http://me:{password}@127.0.0.1")


async def test_all_serializers_of_a_subject_share_one_registration(small) -> None:
    registry = kraft.SchemaRegistry(small.url)
    for _ in range(2):
        await asyncio.gather(*(written(registry.avro(Order), ORDER, "a") for _ in range(3)))
    assert len(small.requests) == 1
    assert (await written(registry.avro(Order), ORDER, "b"))[4] == 2
    assert (await written(registry.avro(int), 1, "a"))[4] == 3


async def test_waiting_senders_share_one_failure(small) -> None:
    small.scripted = [(403, b"")] * 3
    bound = kraft.SchemaRegistry(small.url).avro(Order).bind("a", is_key=False)
    results = await asyncio.gather(*(bound.prepare_encoding() for _ in range(3)), return_exceptions=True)
    assert [type(each) for each in results] == [kraft.RegistryError] * 3
    assert len(small.requests) == 1
