"""A client starts cheaply. However it ends, its records are stored, and no task, socket or future is left."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

import kraft


def run(*arguments: object) -> str:
    """Run Python, which must neither warn nor log, and return its output."""
    command = [sys.executable, "-W", "error", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout


@pytest.mark.cluster
def test_import_kraft_loads_nothing() -> None:
    assert (
        run("-c", "import sys; old = {*sys.modules}; import kraft; print(*{*sys.modules} - old)") == "kraft\n"
    )


@pytest.mark.cluster
def test_a_first_connection_loads_nothing_costly(kraft_bootstrap: str) -> None:
    program = "import kraft, sys; kraft.sync.connect(sys.argv[1]).topic('t'); print(*sys.modules)"
    costly = (
        *("crc32c", "cramjam", "pydantic", "aiohttp", "importlib.metadata", "kafkawire.protocol"),
        *("kraft.client.producing", "kraft.client.consuming", "kraft.sdk.flows", "kraft.sdk.schemas"),
    )
    assert [each for each in run("-c", program, kraft_bootstrap).split() if each.startswith(costly)] == []


@pytest.mark.cluster
@pytest.mark.parametrize(
    "program",
    [
        "ctrl_c",
        "all_tasks_cancelled",
        "closed_loop",
        "forked",
        "sync_ctrl_c",
        "sync_closed_by_a_signal_handler",
        "sync_forked",
        "sync_never_closed",
    ],
)
async def test_queued_records_survive_the_ending(kraft_bootstrap: str, name: str, program: str) -> None:
    async with kraft.connect(kraft_bootstrap) as k:
        await k.topic(name).create()
        run(Path(__file__).with_name("endings.py"), program, kraft_bootstrap, name)
        assert (await k.topic(name).send(b"")).offset == 100


@pytest.mark.parametrize("listens", [False, True])
@pytest.mark.linux
async def test_a_wrong_address(listens: bool) -> None:
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        if listens:
            port.listen()
        address = f"127.0.0.1:{port.getsockname()[1]}"
        tasks = asyncio.all_tasks()
        threads = threading.enumerate()
        files = len(os.listdir("/proc/self/fd"))
        with pytest.raises(kraft.UnreachableError, match=f"{address}.*Check the address"):
            await kraft.connect(address, socket_connection_setup_timeout_ms=20)
        with pytest.raises(kraft.UnreachableError):
            kraft.sync.connect(address, socket_connection_setup_timeout_ms=20)
        assert asyncio.all_tasks() == tasks
        assert set(threading.enumerate()) <= set(threads)
        assert len(os.listdir("/proc/self/fd")) <= files


async def test_a_client_that_is_not_open(bootstrap: str, name: str) -> None:
    k = kraft.connect(bootstrap)
    topic = k.topic(name)
    with pytest.raises(kraft.ClientClosedError, match="async with"):
        await topic.send(b"")
    with pytest.raises(kraft.UsageError, match=r"kraft\.sync"), k:
        pass
    await k
    await topic.create()
    await topic.send_soon(b"")
    await asyncio.gather(k.close(), k.close())
    for call in (topic.send_soon(b""), topic.send_many([]), topic.create(), k.topics(), k.flush(), k):
        with pytest.raises(kraft.ClientClosedError, match="connect again"):
            await call


@pytest.mark.parametrize("turns", [1, 2, 4, 8])
async def test_calls_under_way_do_not_reconnect_a_closed_client(
    bootstrap: str, name: str, turns: int
) -> None:
    tasks = asyncio.all_tasks()
    async with kraft.connect(bootstrap) as k:
        topic = k.topic(name)
        calls = asyncio.gather(topic.create(), topic.partitions(), k.topics(), return_exceptions=True)
        for _ in range(turns):
            await asyncio.sleep(0)
    assert {type(each) for each in await calls if isinstance(each, BaseException)} <= {
        kraft.ClientClosedError
    }
    assert not k.runtime.cluster._pool._connections
    assert asyncio.all_tasks() == tasks
