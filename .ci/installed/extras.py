"""Does the main job of each named extra: `kraft-node dev --port 0 -- python extras.py iceberg celery`.

The jobs use no library but those of the extras, and leave their files in the working directory.
"""

import asyncio
import contextlib
import hashlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from runpy import run_path

import kraft

CHECKOUT = Path(__file__).resolve().parents[2]
EXAMPLES = CHECKOUT / "examples"
TIMEOUT = 300


@dataclass
class Order:
    cents: int


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"{found!r} is not {expected!r}")


def output_of(*words: str | Path) -> str:
    return subprocess.check_output(words, encoding="utf-8", timeout=TIMEOUT)


@contextlib.contextmanager
def running(*words: str | Path, ready: str = "") -> Iterator[None]:
    """Run a program in the background. With `ready`, first wait for that text in its log."""
    with subprocess.Popen(words, stderr=subprocess.PIPE if ready else None, encoding="utf-8") as worker:
        try:
            log = ""
            while ready not in log:
                if not (line := worker.stderr.readline()):
                    raise AssertionError(f"{words[0]} has ended: {log}")
                log += line
            yield
        finally:
            worker.kill()


def round_trip(name: str, serializer: object, value: object) -> None:
    """The registry accepts the schema, and the SDK and `kraft consume` decode the record."""
    with kraft.sync.connect() as client:
        topic = client.topic(name, value=serializer)
        topic.create()
        topic.send(value)
        with topic.read(until_end=True) as records:
            expect([record.value for record in records], [value])
    expect("450" in output_of("kraft", "consume", name, "--exit"), True)


def try_avro() -> None:
    round_trip("avro", kraft.SchemaRegistry().avro(Order), Order(450))


def try_json_schema() -> None:
    schema = {"type": "object", "properties": {"cents": {"type": "integer"}}}
    round_trip("json-schema", kraft.SchemaRegistry().json_schema(dict, schema=schema), {"cents": 450})


def try_protobuf() -> None:
    from google.type.money_pb2 import Money

    round_trip("protobuf", kraft.SchemaRegistry().protobuf(Money), Money(units=450))


def try_uvloop() -> None:
    import uvloop

    async def send() -> int:
        async with kraft.connect() as client:
            await client.topic("uvloop").create(partitions=1)
            return (await client.topic("uvloop").send(b"tea")).offset

    expect(uvloop.run(send()), 0)


def try_arrow() -> None:
    with kraft.sync.connect() as client:
        orders = client.topic("arrow", value=Order)
        orders.create()
        orders.send(Order(450))
        expect(orders.to_arrow()["cents"].to_pylist(), [450])


def try_sql() -> None:
    output_of("kraft", "topics", "create", "sql")
    output_of("kraft", "produce", "sql", '{"cents": 450}', '{"cents": 120}')
    printed = output_of("kraft", "sql", 'select sum(cents)::int as cents from "sql"', "--output", "json")
    expect(json.loads(printed), [{"cents": 570}])


def try_iceberg() -> None:
    """An upsert table gets a commit with rows, and a commit that only deletes. No query may warn."""
    bucket = Path("bucket").resolve()
    bucket.mkdir()
    output_of("kraft", "configs", "set", "--cluster", f"object.storage.url={bucket.as_uri()}")
    output_of(
        "kraft", "topics", "create", "carts", "-c", "cleanup.policy=compact", "-c", "iceberg.enable=true"
    )
    with kraft.sync.connect() as client:
        for commit in ({b"ann": b'{"cents": 450}', b"bob": b'{"cents": 120}'}, {b"bob": None}):
            for key, value in commit.items():
                client.topic("carts", value=kraft.optional(bytes)).send(value, key=key)
            output_of("kraft", "iceberg", "flush", "carts")
    for form in ("table", "csv", "json"):
        query = ["kraft", "sql", "select sum(cents)::int as cents from carts", "--output", form]
        done = subprocess.run(query, capture_output=True, encoding="utf-8", timeout=TIMEOUT, check=False)
        expect((done.returncode, done.stderr, "450" in done.stdout), (0, "", True))
    expect(json.loads(done.stdout), [{"cents": 450}])


def try_celery() -> None:
    example = EXAMPLES / "celery_app"
    celery = ("celery", "--quiet", "--workdir", example, "--app", "invoices")
    with running(*celery, "worker", "--pool", "solo", "--queues", "celery,mail"):
        printed = output_of(sys.executable, example / "invoices.py")
    expect(printed, "mailed an invoice of 16.49 in attempt 2\n")


def try_django() -> None:
    manage = (sys.executable, EXAMPLES / "django_reports" / "reports.py")
    output_of(*manage, "migrate")
    with running(*manage, "kraft_worker"):
        printed = output_of(*manage, "shell", "--command", "import reports; reports.order()")
    expect(printed.splitlines()[-2:], ["16.49", "reminded Ada"])


def try_otel() -> None:
    """A record carries the trace of its sender."""
    from opentelemetry import trace

    span = trace.NonRecordingSpan(trace.SpanContext(0xCAFE, 1, is_remote=False))
    with kraft.sync.connect(telemetry=True) as client, trace.use_span(span):
        client.topic("otel").create()
        client.topic("otel").send(b"tea")
    expect(f"{0xCAFE:032x}" in output_of("kraft", "consume", "otel", "--exit", "--output", "json"), True)


def try_msk() -> None:
    """AWS's signer makes a token. With keys in the environment, that needs no request to AWS."""
    from kraft.client.security.aws_iam import AwsIdentity, iam_login

    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_ACCESS_KEY_ID="ann", AWS_SECRET_ACCESS_KEY="any", AWS_EC2_METADATA_DISABLED="true")
    asyncio.run(iam_login(AwsIdentity("eu-west-1"), TIMEOUT).prepare())


def try_kerberos() -> None:
    """The SDK logs in at a node with a ticket from a KDC of this process."""
    run_realm = run_path(str(CHECKOUT / "tests/security/kerberos/realm.py"))["running_realm"]
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        address, node = (f"localhost:{each.getsockname()[1]}" for each in (first, second))
    with run_realm(Path("realm").resolve()) as realm:
        os.environ.update(realm.environment)
        command = ("kraft-node", "run", "--node-id", "1", "--log-dirs", "realm/data", "--node-listener", node)
        jaas = f"listener.name.sasl_plaintext.gssapi.sasl.jaas.config={realm.jaas('kafka/localhost')}"
        with (
            running(
                *command, "--listeners", f"SASL_PLAINTEXT://{address}", "--set", jaas, ready="node.ready"
            ),
            kraft.sync.connect(address, **realm.login("ann")) as client,
        ):
            client.topic("kerberos").create(partitions=1)
            expect(client.topic("kerberos").send(b"tea").offset, 0)


def try_bucket() -> None:
    """A node's store writes and reads an object through S3's protocol, on a server of this process."""
    from aiohttp import web
    from aiohttp.test_utils import RawTestServer

    from kraft.__main__ import find_server

    find_server()
    from kraft.server.object_store.opening import open_store
    from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET, STORE_ENDPOINT

    objects: dict[str, bytes] = {}

    async def serve(request: web.BaseRequest) -> web.Response:
        if request.method == "PUT":
            objects[request.path] = await request.read()
        stored = objects[request.path]
        headers = {"ETag": f'"{hashlib.md5(stored).hexdigest()}"'}
        return web.Response(body=stored if request.method == "GET" else b"", headers=headers)

    async def write_and_read() -> bytes:
        async with RawTestServer(serve) as server:
            login = {
                ACCESS_KEY: "ann",
                ACCESS_SECRET: "any",
                STORE_ENDPOINT: f"http://127.0.0.1:{server.port}",
            }
            store = await open_store("s3://bucket", login)
            await store.put("data/order", b"tea")
            return bytes(await store.get("data/order"))

    expect((asyncio.run(write_and_read()), objects), (b"tea", {"/bucket/data/order": b"tea"}))


def try_chaos() -> None:
    trial = "--nodes 1+1 --nemesis clock-skew --every 1s --for 2s --seed 1 --workload produce --clients kraft"
    output_of("kraft", "chaos", "run", *trial.split(), "--out", "report")
    (page,) = Path("report").glob("*.html")
    expect("<svg" in page.read_text("utf-8"), True)


JOBS: dict[str, list[Callable[[], None]]] = {
    "uvloop": [try_uvloop],
    "bucket": [try_bucket],
    "avro": [try_avro],
    "protobuf": [try_protobuf],
    "protoc": [try_protobuf],
    "json-schema": [try_json_schema],
    "registry": [try_avro, try_protobuf, try_json_schema],
    "msk": [try_msk],
    "kerberos": [try_kerberos],
    "otel": [try_otel],
    "arrow": [try_arrow],
    "sql": [try_sql],
    "iceberg": [try_sql, try_iceberg],
    "celery": [try_celery],
    "django": [try_django],
    "pkcs12": [],
    "chaos": [try_chaos],
}

if __name__ == "__main__":
    for job in dict.fromkeys(job for extra in sys.argv[1:] for job in JOBS[extra]):
        job()
        print(f"{job.__name__.removeprefix('try_')} works", flush=True)
