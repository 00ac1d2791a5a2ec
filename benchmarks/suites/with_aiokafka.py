"""The suite with aiokafka."""

import asyncio
from contextlib import nullcontext

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

from benchmarks.suites.plan import VALUES, Case, from_arguments


async def _write(bootstrap: str, case: Case) -> None:
    transactional_id = case.name if case.is_transactional else None
    async with (
        AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=transactional_id) as producer,
        producer.transaction() if case.is_transactional else nullcontext(),
    ):
        await asyncio.gather(*[await producer.send(case.name, value) for value in VALUES])


def _member(bootstrap: str, case: Case) -> AIOKafkaConsumer:
    return AIOKafkaConsumer(
        case.name, bootstrap_servers=bootstrap, group_id=case.name, auto_offset_reset="earliest"
    )


async def _read(bootstrap: str, case: Case) -> None:
    async with _member(bootstrap, case) as first:
        case.check([(await first.getone()).value for _ in VALUES])
        if case.commits:
            await first.commit()
        if case.members > 1:
            async with _member(bootstrap, case) as second:
                while not second.assignment():
                    await second.getmany(timeout_ms=10)


async def main() -> None:
    """Run the tests."""
    bootstrap, cases = from_arguments()
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
    await admin.start()
    for case in cases:
        await admin.create_topics([NewTopic(case.name, case.members, 1)])
        await _write(bootstrap, case)
        await _read(bootstrap, case)
        await admin.delete_topics([case.name])
    await admin.close()


if __name__ == "__main__":
    asyncio.run(main())
