"""The suite with confluent-kafka, which is librdkafka."""

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks.suites.plan import VALUES, Case, from_arguments


def _write(bootstrap: str, case: Case) -> None:
    transactional = {"transactional.id": case.name} if case.is_transactional else {}
    producer = Producer({"bootstrap.servers": bootstrap, **transactional})
    if case.is_transactional:
        producer.init_transactions()
        producer.begin_transaction()
    for value in VALUES:
        producer.produce(case.name, value)
    if case.is_transactional:
        producer.commit_transaction()
    producer.flush()


def _member(bootstrap: str, case: Case) -> Consumer:
    member = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": case.name, "auto.offset.reset": "earliest"}
    )
    member.subscribe([case.name])
    return member


def _read(bootstrap: str, case: Case) -> None:
    with _member(bootstrap, case) as first:
        case.check([message.value() or b"" for message in first.consume(len(VALUES), 60)])
        if case.commits:
            first.commit(asynchronous=False)
        if case.members > 1:
            with _member(bootstrap, case) as second:
                while not second.assignment():
                    first.poll(0.01)
                    second.poll(0.01)


def main() -> None:
    """Run the tests."""
    bootstrap, cases = from_arguments()
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for case in cases:
        admin.create_topics([NewTopic(case.name, case.members, 1)])[case.name].result()
        _write(bootstrap, case)
        _read(bootstrap, case)
        admin.delete_topics([case.name])[case.name].result()


if __name__ == "__main__":
    main()
