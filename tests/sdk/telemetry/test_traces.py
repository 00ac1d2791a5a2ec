"""Spans follow the conventions for messaging, and a trace follows its record wherever the record goes."""

import subprocess
import sys
from contextlib import suppress

import pytest
from opentelemetry import baggage, context, trace
from opentelemetry.trace import SpanKind, StatusCode
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

import kraft

FOREIGN = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


async def test_a_send_and_its_handler_are_one_trace(bootstrap, orders, name, recorded) -> None:
    def handler(record) -> None:
        with recorded.tracer.start_as_current_span("charge"):
            assert baggage.get_baggage("tenant") == "acme"

    token = context.attach(baggage.set_baggage("tenant", "acme"))
    with recorded.tracer.start_as_current_span("checkout"):
        await orders.send(42, key="secret", headers={"own": "kept"})
    context.detach(token)
    async with orders.read(group=name) as records:
        await records.handle(handler, until_end=True)
    (sent,), (handled,), (charge,) = map(recorded.spans, (f"send {name}", f"process {name}", "charge"))
    assert recorded.ancestry(charge) == ["checkout", sent.name, handled.name, "charge"]
    assert (sent.kind, handled.kind) == (SpanKind.PRODUCER, SpanKind.CONSUMER)
    assert [each.context.span_id for each in handled.links] == [sent.context.span_id]
    host, port = bootstrap.split(":")
    common = {
        "messaging.system": "kafka",
        "messaging.system.name": "kafka",
        "messaging.client.id": "shop",
        "messaging.destination.name": name,
        "messaging.destination.partition.id": "0",
        "messaging.message.body.size": len(orders.encode_value(42)),
        "kafka.offset": 0,
        "server.address": host,
        "server.port": int(port),
    }
    assert dict(sent.attributes) == common | dict.fromkeys(
        ("messaging.operation.name", "messaging.operation.type"), "send"
    )
    assert dict(handled.attributes) == common | {
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.consumer.group.name": name,
        "kraft.attempt": 1,
    }


async def test_a_trace_passes_a_delay_retries_a_dead_letter_and_a_replay(k, orders, name, recorded) -> None:
    failed = k.topic(f"{name}.failed")
    with recorded.tracer.start_as_current_span("checkout"):
        await orders.send(0, after=0.001)
    async with orders.read() as records:
        await anext(records)
    async with orders.read(group=name, retries=1, backoff=0, dead_letter=failed.name) as records:
        await records.handle(lambda record: 1 / record.value, until_end=True)
    async with failed.read() as dead_letters:
        await anext(dead_letters)
    await failed.replay()
    async with orders.read() as records:
        await anext(records)
        with records.traced(await anext(records)):
            pass
    attempts = recorded.spans(f"process {name}")
    *failures, replayed = attempts
    origin = ["checkout", f"schedule {name}", f"process {name}"]
    assert [recorded.ancestry(each) for each in attempts] == [origin] * 3
    assert [(each.attributes["kraft.attempt"], each.attributes["error.type"]) for each in failures] == [
        (1, "ZeroDivisionError"),
        (2, "ZeroDivisionError"),
    ]
    assert "in <lambda>" in failures[0].events[0].attributes["exception.stacktrace"]
    assert (failures[0].status.status_code, replayed.status.status_code) == (
        StatusCode.ERROR,
        StatusCode.UNSET,
    )
    (dead_letter,) = recorded.spans(f"create {failed.name}")
    assert dead_letter.parent.span_id == failures[1].context.span_id


@pytest.mark.parametrize("way", ["bare", "block", "handle"])
async def test_the_output_of_process_continues_the_trace(k, orders, name, recorded, way) -> None:
    async def bill(tx) -> None:
        await tx.send(invoices, tx.record.value)

    invoices = k.topic(f"{name}.invoices", value=int)
    await invoices.create(partitions=1)
    await orders.send(1)
    processor = orders.process(group=name, until_end=True)
    if way == "handle":
        await processor.handle(bill)
    elif way == "bare":
        async for tx in processor:
            await bill(tx)
    else:
        async with processor:
            async for tx in processor:
                await bill(tx)
    async with invoices.read() as records:
        async for _ in records:
            break
    (last,) = recorded.spans(f"process {invoices.name}")
    assert recorded.ancestry(last) == [
        f"send {name}",
        f"process {name}",
        f"create {invoices.name}",
        last.name,
    ]


@pytest.mark.parametrize("ending", ["break", "raise"])
async def test_a_loop_has_each_span_current_and_leaves_none_behind(orders, name, recorded, ending) -> None:
    current = []
    await orders.send_soon(0)
    await orders.send(1)
    with recorded.tracer.start_as_current_span("job") as job:
        async with orders.read() as records:
            with suppress(LookupError):
                async for record in records:
                    current.append(trace.get_current_span().get_span_context().span_id)
                    if record.value == 1:
                        if ending == "raise":
                            raise LookupError
                        break
            assert trace.get_current_span() is job
    spans = recorded.spans(f"process {name}")
    assert current == [each.context.span_id for each in spans]
    assert [each.parent.span_id for each in spans] == [
        each.context.span_id for each in recorded.spans(f"send {name}")
    ]
    assert [each.attributes.get("error.type") for each in spans] == [
        None,
        "_OTHER" if ending == "raise" else None,
    ]
    assert spans[0].links[1].context.span_id == job.get_span_context().span_id


async def test_batches_and_polls_link_to_their_senders(orders, name, recorded) -> None:
    await orders.send_many(range(3))
    await orders.send(3)
    async with orders.read() as records:
        assert len(await records.poll(60)) == 4
    async with orders.read() as records:
        await records.handle_batches(len, until_end=True)
    async for _ in orders.read(until_end=True).batches():
        pass
    sent = recorded.spans(f"send {name}")
    many, _ = sent
    assert many.attributes["messaging.batch.message_count"] == 3
    (polled,) = recorded.spans(f"poll {name}")
    handled = recorded.spans(f"process {name}")
    assert {each.context.span_id for each in polled.links} == {each.context.span_id for each in sent}
    assert polled.attributes["messaging.operation.type"] == "receive"
    assert [(each.parent, each.links[0].context.span_id) for each in handled] == [
        (None, many.context.span_id)
    ] * 2


async def test_a_given_context_stays_and_a_malformed_context_is_replaced(orders, name, recorded) -> None:
    await orders.send(1, headers={"traceparent": FOREIGN})
    await orders.send(2, headers=[("traceparent", b"\xff"), ("tracestate", None)])
    async with orders.read() as records:
        given = await anext(records)
        malformed = await anext(records)
    linked, own = recorded.spans(f"send {name}")
    assert list(given.headers) == [("traceparent", FOREIGN.encode())]
    assert (linked.kind, linked.links[0].context.span_id) == (SpanKind.CLIENT, 0xB7AD6B7169203331)
    assert [header for header, _ in malformed.headers] == ["tracestate", "traceparent"]
    assert f"{own.context.span_id:016x}".encode() in malformed.header("traceparent")


async def test_a_propagator_that_raises_does_not_stop_a_handler(bootstrap, orders, name) -> None:
    class Strict(TraceContextTextMapPropagator):
        def extract(self, carrier, context=None, getter=None):
            raise ValueError(carrier)

    seen = []
    await orders.send(1)
    async with (
        kraft.connect(bootstrap, telemetry=kraft.Telemetry(propagator=Strict())) as k,
        k.topic(name, value=int).read() as records,
    ):
        await records.handle(lambda record: seen.append(record.value), until_end=True)
    assert seen == [1]


async def test_a_failed_record_fails_its_span_even_if_nobody_awaits_it(k, name, recorded) -> None:
    await k.topic(name).create(config={"max.message.bytes": 1000})
    await k.topic(name).send_soon(bytes(2000))
    with pytest.raises(kraft.RecordTooLargeError):
        await k.flush()
    with pytest.raises(kraft.UnknownTopicError):
        await k.topic(name).send(b"", partition=1000)
    errors = [each.attributes["error.type"] for each in recorded.spans(f"send {name}")]
    assert errors == ["RecordTooLargeError", "UnknownTopicError"]
    assert recorded.total("messaging.client.sent.messages", {"error.type": "RecordTooLargeError"}) == 1


async def test_a_transaction_has_a_span_for_each_record_and_for_its_commit(k, orders, name, recorded) -> None:
    with recorded.tracer.start_as_current_span("transfer"):
        async with k.transaction() as tx:
            await tx.send(orders, 1)
    spans = [*recorded.spans(f"create {name}"), *recorded.spans("commit")]
    assert list(map(recorded.ancestry, spans)) == [["transfer", f"create {name}"], ["transfer", "commit"]]


def test_the_sync_client_carries_the_trace_across_its_threads(bootstrap, name, recorded) -> None:
    def work(_) -> None:
        with recorded.tracer.start_as_current_span("work"):
            pass

    with kraft.sync.connect(bootstrap, telemetry=recorded.telemetry) as k:
        orders = k.topic(name, value=int)
        orders.create(partitions=1)
        with recorded.tracer.start_as_current_span("view"):
            orders.send_soon(0)
            orders.send_soon(1)
            orders.send_many([2])
        with orders.read() as records:
            records.handle(work, until_end=True)
        with orders.read() as records:
            for record in records:
                work(record)
                if record.value == 2:
                    break
        for record in orders.read(until_end=True):
            work(record)
        for tx in orders.process(group=f"{name}.loop", until_end=True):
            work(tx)
        orders.process(group=name, until_end=True).handle(work)
    assert trace.get_current_span() is trace.INVALID_SPAN
    expected = ["view", f"send {name}", f"process {name}", "work"]
    assert list(map(recorded.ancestry, recorded.spans("work"))) == [expected] * 15


@pytest.mark.cluster
def test_without_the_setting_nothing_loads_and_no_header_is_added(kraft_bootstrap, name) -> None:
    program = """if True:
        import sys, kraft
        sys.modules["opentelemetry"] = None  # as if the extra were missing
        with kraft.sync.connect(sys.argv[1]) as k:
            k.topic(sys.argv[2]).create()
            k.topic(sys.argv[2]).send(b"")
            with k.topic(sys.argv[2]).read() as records:
                records.handle(lambda record: print(list(record.headers)), until_end=True)
        try:
            kraft.connect(sys.argv[1], telemetry=True)
        except kraft.SettingsError as error:
            print(error)
    """
    command = [sys.executable, "-c", program, kraft_bootstrap, name]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout.splitlines()[:1] == ["[]"], done.stderr
    assert "pip install 'kraft-node[otel]'" in done.stdout


def test_the_setting_is_a_flag_or_providers() -> None:
    assert (
        kraft.connect({"bootstrap.servers": "localhost:9092", "telemetry": "false"}).runtime.telemetry is None
    )
    with pytest.raises(kraft.SettingsError, match=r"True, False or kraft\.Telemetry"):
        kraft.connect("localhost:9092", telemetry=trace.get_tracer_provider())
    with pytest.raises(kraft.SettingsError, match="tracer_provider"):
        kraft.connect("localhost:9092", telemetry=kraft.Telemetry(tracer_provider="otlp"))
