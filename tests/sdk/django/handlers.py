"""Handlers that use the ORM while PostgreSQL drops their connections. Runs in `manage.py shell`."""

import asyncio
import threading

from asgiref.sync import sync_to_async
from django.db import connection

import kraft
from tests.waiting import PATIENCE

THREADS = 4


def query(statement: str = "select pg_backend_pid()") -> object:
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone()


def drop_connections() -> None:
    others = "backend_type = 'client backend' and application_name <> 'test' and pid <> pg_backend_pid()"
    query(f"select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where {others}")


def on_threads(bootstrap: str) -> None:
    """Each thread has a broken connection, and a record has only one retry. `handle` raises a failure."""
    together = threading.Barrier(THREADS)
    sessions = set()

    def connect(_: object) -> None:
        sessions.add(query())
        together.wait(PATIENCE)

    with kraft.sync.connect(bootstrap) as k:
        topic = k.topic("orm", value=int)
        topic.create(partitions=1)
        topic.send_many(range(3 * THREADS))
        with topic.read() as records:
            records.handle(connect, concurrency=THREADS, until_end=True)
        assert len(sessions) == THREADS, "a healthy connection is kept"
        drop_connections()
        with topic.read(retries=1, backoff=0) as records:
            records.handle(lambda _: query(), until_end=True)


async def in_coroutines(bootstrap: str) -> None:
    await sync_to_async(query)()
    await asyncio.to_thread(drop_connections)
    async with kraft.connect(bootstrap) as k, k.topic("orm").read(retries=1, backoff=0) as records:
        await records.handle(lambda _: sync_to_async(query)(), until_end=True)


def main(bootstrap: str) -> None:
    on_threads(bootstrap)
    asyncio.run(in_coroutines(bootstrap))
