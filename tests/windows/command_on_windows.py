"""`kraft-node dev -- COMMAND` works on Windows."""

import re
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.waiting import PATIENCE
from tests.windows.programs import running

KEYBOARD = """\
import ctypes, signal, subprocess, sys

kernel = ctypes.WinDLL("kernel32", use_last_error=True)
kernel.SetConsoleCtrlHandler(None, False)  # the runner of the tests may have passed on that Ctrl-C is ignored
signal.signal(signal.SIGINT, lambda *_: None)
dev = subprocess.Popen(sys.argv[1:], stdin=sys.stdin, stdout=subprocess.PIPE, stderr=sys.stderr, text=True)
print(dev.stdout.readline(), end="", flush=True)
if not kernel.GenerateConsoleCtrlEvent(signal.CTRL_C_EVENT, 0):
    dev.kill()
    raise ctypes.WinError(ctypes.get_last_error())
print(dev.stdout.read(), end="")
sys.exit(ctypes.c_int32(dev.wait()).value)
"""
"""Runs a program, and sends Ctrl-C to the whole console after its first line. Wine 8 sends no Ctrl-Break."""

BREAK_KEY = """\
import ctypes, signal, subprocess, sys
from ctypes import wintypes
import win32api, win32con, win32process

signal.signal(signal.SIGBREAK, lambda *_: None)
dev = subprocess.Popen(sys.argv[1:], stdin=sys.stdin, stdout=subprocess.PIPE, stderr=sys.stderr, text=True)
print(dev.stdout.readline(), end="", flush=True)
attached = (wintypes.DWORD * 64)()
count = ctypes.WinDLL("kernel32").GetConsoleProcessList(attached, len(attached))
assert dev.pid in attached[:count]
raise_signal = ctypes.cast(ctypes.CDLL("ucrtbase")["raise"], ctypes.c_void_p).value
for pid in attached[:count]:
    process = win32api.OpenProcess(win32con.PROCESS_ALL_ACCESS, False, pid)
    if win32process.GetModuleFileNameEx(process, 0) == sys._base_executable:  # launchers ignore the key
        win32process.CreateRemoteThread(process, None, 0, raise_signal, signal.SIGBREAK, 0)
print(dev.stdout.read(), end="")
sys.exit(ctypes.c_int32(dev.wait()).value)
"""
"""As `KEYBOARD`, for Ctrl-Break: like Windows, it raises SIGBREAK in each interpreter of its own console."""

INTERRUPTED = """\
import queue, signal, sys
import kraft

received = queue.SimpleQueue()
for each in (signal.SIGINT, signal.SIGBREAK):
    signal.signal(each, lambda number, _: received.put(signal.Signals(number).name))
print("read", input(), flush=True)
for _ in range(1200):  # Windows runs no handler during a wait
    try:
        print("received", received.get(timeout=0.1))
        break
    except queue.Empty:
        pass
with kraft.sync.connect() as client:
    client.topic("farewell").create()
print("used the cluster; further signals:", received.qsize())
sys.exit(7)
"""


def test_dev_runs_a_batch_file_in_a_cluster_and_returns_its_status(tmp_path: Path) -> None:
    """`npm` is such a file, and is called without its extension."""
    (tmp_path / "cluster.yaml").write_text("topics: {orders: {partitions: 2}}")
    (tmp_path / "check.cmd").write_text(
        "@echo off\nkraft produce orders\nkraft consume orders --exit\nexit /b %1\n", newline="\r\n"
    )
    ran = subprocess.run(
        ["kraft-node", "dev", "--port", "0", "--apply", "cluster.yaml", "--", "check", "7"],
        input="tea\n",
        capture_output=True,
        encoding="utf-8",
        cwd=tmp_path,
        check=False,
        timeout=2 * PATIENCE,
    )
    assert ran.returncode == 7, ran.stderr
    assert ran.stdout == "1 record written to orders, partition 0, offset 0\ntea\n"
    assert "applied: created 1 topic" in ran.stderr
    assert not Path(re.findall(r"data in (.*), removed", ran.stderr)[0]).exists()


@pytest.mark.parametrize(("key", "name"), [(KEYBOARD, "SIGINT"), (BREAK_KEY, "SIGBREAK")], ids=["c", "break"])
def test_a_key_reaches_the_command_once_and_the_cluster_outlasts_the_command(key: str, name: str) -> None:
    ran = interrupt(INTERRUPTED, key)
    assert "exited" not in ran.stderr
    assert ran.stdout == f"read tea\nreceived {name}\nused the cluster; further signals: 0\n", ran.stderr
    assert ran.returncode == 7, ran.stderr


def test_dev_returns_the_status_of_a_command_that_ctrl_c_ends() -> None:
    ran = interrupt("import time\nprint('waiting', flush=True)\nfor _ in range(1200): time.sleep(0.1)")
    assert ran.returncode == 0xC000013A, ran.stderr  # STATUS_CONTROL_C_EXIT


def interrupt(program: str, key: str = KEYBOARD) -> subprocess.CompletedProcess[str]:
    """Run a Python program under `dev` in a console of its own, press a key, and check the cleanup."""
    assert sys.platform == "win32"
    dev = ["kraft-node", "dev", "--port", "0", "--", sys.executable, "-c", program]
    ran = subprocess.run(
        [sys.executable, "-c", key, *dev],
        input="tea\n",
        capture_output=True,
        encoding="utf-8",
        creationflags=subprocess.CREATE_NO_WINDOW,
        check=False,
        timeout=2 * PATIENCE,
    )
    (node,) = re.findall(r"pid (\d+)", ran.stderr)
    assert not psutil.pid_exists(int(node)), ran.stderr
    assert not Path(re.findall(r"data in (.*), removed", ran.stderr)[0]).exists(), ran.stderr
    return ran


def test_the_command_of_dev_ends_with_a_killed_dev(tmp_path: Path) -> None:
    program = "import os, threading; print('command pid', os.getpid(), flush=True); threading.Event().wait()"
    command = ["kraft-node", "dev", "--port", "0", "--", sys.executable, "-c", program]
    with running(command, tmp_path / "output", ready="command pid") as printed:
        processes = [psutil.Process(int(pid)) for pid in re.findall(r"pid (\d+)", printed)]
        assert len(processes) == 2, printed
    assert psutil.wait_procs(processes, timeout=PATIENCE)[1] == []
