"""A worker whose task forks, with the signal handlers of the manual: `forking_worker SERVERS TOPIC STYLE`."""

import asyncio
import json
import multiprocessing
import os
import signal
import stat
import sys

import kraft
import kraft.sync

servers, name, style = sys.argv[1:]
seen = {}


def fork_children(task) -> None:
    sleeper = multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True)
    sleeper.start()
    sleeper.terminate()
    sleeper.join()
    seen["terminated"] = sleeper.exitcode
    descriptors = task._on_outcome.__self__.runtime.cluster.descriptors()
    assert descriptors
    if (pid := os.fork()) == 0:
        sys.exit(1 if any(stat.S_ISSOCK(os.fstat(each).st_mode) for each in descriptors) else 7)
    seen["exited"] = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def note_signal(*_: object) -> None:
    seen["worker's signal"] = True


async def work() -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, note_signal)
    async with kraft.connect(servers) as k, k.topic(name).queue(name) as queue:
        await queue.handle(fork_children, until_end=True)


if style == "async":
    asyncio.run(work())
else:
    signal.signal(signal.SIGTERM, note_signal)
    with kraft.sync.connect(servers) as k, k.topic(name).queue(name) as queue:
        queue.handle(fork_children, until_end=True)
print(json.dumps(seen))
