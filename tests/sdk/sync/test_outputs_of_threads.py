"""A blocking reader commits only after its records of `send_soon`, also those of another client."""

from contextlib import suppress

import pytest

import kraft

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("way", ["loop", "poll", "handler"])
def test_a_failed_record_of_another_client_stops_the_commits(bootstrap: str, name: str, way: str) -> None:
    def run(last: bytes) -> None:
        def bill(record: kraft.ConsumerRecord) -> None:
            invoices.send_soon(last if record.value == 9 else b"%d" % record.value)

        with orders.read(group=name, until_end=True) as records:
            if way == "handler":
                records.handle(bill)
            elif way == "loop":
                for record in records:
                    bill(record)
            else:
                while polled := records.poll(30):
                    list(map(bill, polled))

    with kraft.sync.connect(bootstrap) as k, kraft.sync.connect(bootstrap, linger_ms=60_000) as other:
        orders = k.topic(name, value=int)
        orders.create(partitions=1)
        orders.send_many(range(10))
        invoices = other.topic(f"{name}-invoices")
        invoices.create(partitions=1, config={"max.message.bytes": 1000})
        with pytest.raises(kraft.RecordTooLargeError, match="reads its uncommitted records again"):
            run(b"x" * 2000)
        with suppress(kraft.RecordTooLargeError):
            other.flush()
        run(b"9")
        assert set(map(int, invoices.values())) == set(range(10))


@pytest.mark.parametrize("way", ["loop", "handler"])
def test_a_task_returns_if_its_record_of_another_client_has_failed(
    bootstrap: str, name: str, way: str
) -> None:
    def bill(task: kraft.Task) -> None:
        invoices.send_soon(b"x" * 2000 if task.delivery_count == 1 else b"billed")
        with suppress(kraft.RecordTooLargeError):
            other.flush()

    def run() -> None:
        with jobs.queue(name, until_end=True) as queue:
            if way == "handler":
                queue.handle(bill)
                return
            for task in queue:
                with task:
                    bill(task)

    with kraft.sync.connect(bootstrap) as k, kraft.sync.connect(bootstrap) as other:
        jobs = k.topic(name, value=int)
        jobs.create(partitions=1)
        jobs.send(1)
        invoices = other.topic(f"{name}-invoices")
        invoices.create(partitions=1, config={"max.message.bytes": 1000})
        if way == "loop":
            with pytest.raises(kraft.RecordTooLargeError, match="delivers its unfinished tasks again"):
                run()
        run()
        assert invoices.values() == [b"billed"]
