"""A service that SIGTERM stops in the middle of its second record. Arguments: address, topic, shape."""

import asyncio
import os
import signal
import sys
import threading

import kraft
from kraft.sdk import exiting
from tests.waiting import eventually, until

BOOTSTRAP, TOPIC, SHAPE = sys.argv[1:]
NEVER = threading.Event()


def is_exiting():
    return all(runtime.exit_hold is not None for runtime in exiting._EXIT.runtimes)


def ask_the_broker():
    """Takes long enough for an exit that does not wait to end the process."""
    with kraft.sync.connect(BOOTSTRAP) as other:
        other.topic(TOPIC).values()


def work(record):
    if record.value == 1:
        os.kill(os.getpid(), signal.SIGTERM)
        eventually(is_exiting)
        ask_the_broker()
    print("finished", record.value, flush=True)


async def work_async(record):
    if record.value == 1:
        os.kill(os.getpid(), signal.SIGTERM)
        await until(is_exiting)
        await asyncio.to_thread(ask_the_broker)
    print("finished", record.value, flush=True)


def read_all(topic, **options):
    with topic.read(group=TOPIC, **options) as records:
        for record in records:
            work(record)
        print("behind")


def blocking():
    with kraft.sync.connect(BOOTSTRAP) as client:
        client.exit_on_sigterm()
        topic = client.topic(TOPIC, value=int)
        match SHAPE:
            case "loop":
                read_all(topic)
            case "job":
                read_all(topic, until_end=True)
            case "thread":
                threading.Thread(target=read_all, args=(topic,)).start()
                NEVER.wait()
            case "handle":
                with topic.read(group=TOPIC) as records:
                    records.handle(work)
            case "background":
                with topic.read(group=TOPIC).handle_in_background(work):
                    NEVER.wait()
            case "process":
                for transaction in topic.process(group=TOPIC):
                    work(transaction.record)
            case "queue":
                with topic.queue(TOPIC) as tasks:
                    for task in tasks:
                        with task:
                            work(task)
        print("behind")


async def asynchronous():
    async with kraft.connect(BOOTSTRAP) as client:
        client.exit_on_sigterm()
        topic = client.topic(TOPIC, value=int)
        match SHAPE.removeprefix("async "):
            case "loop":
                async with topic.read(group=TOPIC) as records:
                    async for record in records:
                        await work_async(record)
            case "background":
                async with topic.read(group=TOPIC).handle_in_background(work_async):
                    await asyncio.Event().wait()
            case "process":
                async for transaction in topic.process(group=TOPIC):
                    await work_async(transaction.record)
            case "queue":
                async with topic.queue(TOPIC) as tasks:
                    await tasks.handle(work_async)
        print("behind")


if SHAPE.startswith("async "):
    asyncio.run(asynchronous())
else:
    blocking()
