"""The suite with kafka-python."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import islice

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.admin import NewTopic

from benchmarks.suites.plan import VALUES, Case, from_arguments


def _write(bootstrap: str, case: Case) -> None:
    transactional_id = case.name if case.is_transactional else None
    with closing(KafkaProducer(bootstrap_servers=bootstrap, transactional_id=transactional_id)) as producer:
        if case.is_transactional:
            producer.init_transactions()
            producer.begin_transaction()
        for value in VALUES:
            producer.send(case.name, value)
        if case.is_transactional:
            producer.commit_transaction()
        producer.flush()


def _member(bootstrap: str, case: Case) -> closing[KafkaConsumer]:
    return closing(
        KafkaConsumer(
            case.name, bootstrap_servers=bootstrap, group_id=case.name, auto_offset_reset="earliest"
        )
    )


def _join(bootstrap: str, case: Case) -> None:
    with _member(bootstrap, case) as second:
        while not second.assignment():
            second.poll(100)


def _read(bootstrap: str, case: Case) -> None:
    with _member(bootstrap, case) as first:
        case.check([record.value for record in islice(first, len(VALUES))])
        if case.commits:
            first.commit()
        if case.members > 1:
            with ThreadPoolExecutor() as threads:
                joining = threads.submit(_join, bootstrap, case)
                while not joining.done():
                    first.poll(100)
                joining.result()


def main() -> None:
    """Run the tests."""
    bootstrap, cases = from_arguments()
    with closing(KafkaAdminClient(bootstrap_servers=bootstrap)) as admin:
        for case in cases:
            admin.create_topics([NewTopic(case.name, case.members, 1)])
            _write(bootstrap, case)
            _read(bootstrap, case)
            admin.delete_topics([case.name])


if __name__ == "__main__":
    main()
