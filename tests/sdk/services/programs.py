"""Programs that need a process of their own: `python programs.py NAME BOOTSTRAP TOPIC`."""

import sys

PROGRAM, BOOTSTRAP, TOPIC = sys.argv[1:]
if PROGRAM == "patched_first":
    from gevent import monkey

    monkey.patch_all()
elif PROGRAM == "patched_but_threads":
    from gevent import monkey

    monkey.patch_all(thread=False)

import asyncio  # noqa: E402
import gc  # noqa: E402
import logging  # noqa: E402
import os  # noqa: E402
import warnings  # noqa: E402

import kraft  # noqa: E402

k = kraft.sync.connect(BOOTSTRAP.replace("127.0.0.1", "localhost"), lazy=True, linger_ms=3_600_000)
numbers = k.topic(TOPIC, value=int)


def forked() -> None:
    """The child sends through the parent's objects, but neither the parent's records nor its offsets."""
    later = kraft.connect(BOOTSTRAP, lazy=True).topic(TOPIC, value=int)
    numbers.create(partitions=1)
    asyncio.run(later.send(0))
    numbers.send_soon(3)
    records = numbers.read(group=TOPIC, auto_commit_interval_ms=3_600_000).open()
    assert next(records).value == 0
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if not child:
        numbers.send_soon(1)
        k.close()
        asyncio.run(later.send(2))
        gc.collect()
        try:
            records.commit()
        except kraft.ClientClosedError:
            os._exit(0)
        os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
    k.flush()
    assert records.committed() == {}
    assert [next(records).value for _ in range(3)] == [1, 2, 3]


def patched_first() -> None:
    """Greenlets share clients, see no event loop, and run while other greenlets wait."""
    import gevent
    from gevent.queue import Queue

    def look(record: kraft.Record) -> None:
        seen.put((record.value, asyncio._get_running_loop(), gevent.get_hub()))

    def first() -> int:
        with numbers.read(group=f"{TOPIC}.first", on_assigned=lambda _: joined.put(None)) as records:
            record = next(records)
            records.commit()
            records.close()
            return record.value

    seen = Queue()
    joined = Queue()
    numbers.create(partitions=1)
    waiting = gevent.spawn(first)
    joined.get(timeout=40)
    with kraft.sync.connect(BOOTSTRAP) as second, second.topic(TOPIC, value=int).read() as records:
        with gevent.Timeout(0.01, False):
            next(records)
        second.topic(TOPIC, value=int).send(0)
        assert (waiting.get(timeout=40), next(records).value) == (0, 0)
    gevent.joinall([gevent.spawn(numbers.send, number) for number in range(1, 50)], raise_error=True)
    with numbers.read(group=TOPIC).handle_in_background(look, concurrency=4):
        assert {seen.get(timeout=40) for _ in range(50)} == {(n, None, gevent.get_hub()) for n in range(50)}
    assert asyncio._get_running_loop() is None
    closed_clients_leave_no_thread()
    only_greenlets_write_logs()
    numbers.send_soon(50)  # is flushed at the exit


def closed_clients_leave_no_thread() -> None:
    """greenlet crashes if a thread is still exiting when the interpreter ends."""
    from kraft.sync.loop_thread import _RUNNING

    for _ in range(20):
        before = set(_RUNNING)
        with kraft.sync.connect(BOOTSTRAP):
            (loop,) = _RUNNING - before
            thread = f"/proc/self/task/{loop._threads._native_id}"
            assert os.path.exists(thread) or sys.platform != "linux"
        assert not os.path.exists(thread)


def only_greenlets_write_logs() -> None:
    """A greenlet may never wake if it waits for a handler's lock that the client's thread holds."""
    import gevent

    class Hubs(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            hubs.add(gevent.get_hub())

    hubs = set()
    logger = logging.getLogger("kraft")
    handler = Hubs()
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)
    with kraft.sync.connect(BOOTSTRAP):
        pass
    logger.removeHandler(handler)
    logger.setLevel(logging.NOTSET)
    assert hubs == {gevent.get_hub()}


def patched_but_threads() -> None:
    """The first client starts during a test's patch of logging, and its relay outlasts that patch."""
    handle = logging.Logger.handle
    logging.Logger.handle = lambda *_: None
    kraft.sync.connect(BOOTSTRAP).close()
    logging.Logger.handle = handle
    patched_first()


def under_eventlet() -> None:
    with warnings.catch_warnings(action="ignore"):
        import eventlet

        eventlet.monkey_patch()
    try:
        numbers.send(0)
    except kraft.UsageError as error:
        print(error, flush=True)
    os._exit(0)


def patched_after_import() -> None:
    from gevent import monkey

    with warnings.catch_warnings(action="ignore", category=monkey.MonkeyPatchWarning):
        monkey.patch_all()
    patched_first()


globals()[PROGRAM]()
print("done")
