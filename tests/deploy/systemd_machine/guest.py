"""The checks inside the machine. systemd starts this program when the node's unit is ready."""

import asyncio
import itertools
import re
import subprocess
import traceback
from pathlib import Path
from urllib.request import urlopen

import kraft
from tests.waiting import equal_to, until

MARK = "trial: "
RECORDS_BEFORE_RESTART = 1000
TOPICS = {"synced": {"flush.messages": "1"}, "plain": {}}


def report(text: str) -> None:
    print(MARK + text, flush=True)


def output(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def unit(name: str) -> str:
    return output("systemctl", "show", "--value", "--property", name, "kraft-node")


def check_ready(occasion: str) -> None:
    """One request must suffice: systemd has said that the node is ready."""
    assert unit("ActiveState") == "active", output("journalctl", "-u", "kraft-node")
    with urlopen("http://localhost:9093/ready?scope=node") as response:
        assert response.status == 200
    report(f"{occasion}: active and ready, after {unit('NRestarts')} automatic restarts")


def check_sandbox() -> None:
    pid = unit("MainPID")
    status = Path(f"/proc/{pid}/status").read_text()
    for line in ("NoNewPrivs:\t1", "Seccomp:\t2", "CapEff:\t0000000000000000"):
        assert line in status, line
    assert output("stat", "-c", "%U %a", "/var/lib/kraft") == "kraft 700"
    for path, is_writable in (("/var/lib/kraft", True), ("/etc", False), ("/opt", False), ("/var", False)):
        write = f"touch {path}/probe && rm {path}/probe"
        tried = subprocess.run(
            ["nsenter", "-m", "-t", pid, "sh", "-c", write], capture_output=True, check=False
        )
        assert (tried.returncode == 0) == is_writable, path
    report("sandbox: no capability, a filter of system calls, and /etc, /opt and /var are read-only")


def check_journal() -> None:
    journal = output("journalctl", "--boot", "--output", "cat", "--unit", "kraft-node")
    assert not re.search(r"Traceback|not permitted|Permission denied", journal), journal
    for line in journal.splitlines():
        if re.search("warning|error", line, re.IGNORECASE):
            report(f"journal: {line}")


async def stored(name: str) -> int:
    """The number of a topic's records, which must be 0, 1, 2 and so on."""
    async with kraft.connect("localhost:9092") as k, k.topic(name, value=str).read(until_end=True) as records:
        values = [int(record.value) async for record in records]
    assert values == list(range(len(values))), f"{name} has a gap or a duplicate"
    return len(values)


async def write(numbers) -> None:
    async with kraft.connect("localhost:9092") as k:
        topics = [k.topic(name, value=str) for name in TOPICS]
        for topic, configs in zip(topics, TOPICS.values(), strict=True):
            await topic.create(partitions=1, config=configs, exist_ok=True)
        for number in numbers:
            await asyncio.gather(*(topic.send(str(number)) for topic in topics))
            if number % 50 == 49:
                report(f"acknowledged {number + 1}")


async def check_restart(occasion: str, *command: str) -> None:
    before = unit("MainPID")
    output(*command)
    await until(lambda: unit("MainPID"), lambda pid: pid not in (before, "0"))
    await until(lambda: unit("ActiveState"), equal_to("active"))
    check_ready(occasion)
    counts = [await stored(name) for name in TOPICS]
    assert counts == [RECORDS_BEFORE_RESTART] * len(TOPICS), counts
    report(f"{occasion}: each topic has its {RECORDS_BEFORE_RESTART} records")


async def first_boot() -> None:
    check_ready("boot")
    check_sandbox()
    await write(range(RECORDS_BEFORE_RESTART))
    await check_restart("restart", "systemctl", "restart", "kraft-node")
    await check_restart("kill", "systemctl", "kill", "--signal=KILL", "kraft-node")
    check_journal()
    await write(itertools.count(RECORDS_BEFORE_RESTART))


async def boot_after_power_cut(acknowledged: int) -> None:
    check_ready("second boot")
    synced = await stored("synced")
    plain = await stored("plain")
    report(f"second boot: {synced} records with flush.messages=1, and {plain} without")
    assert synced >= acknowledged
    assert plain >= RECORDS_BEFORE_RESTART
    check_journal()
    report("passed")


if __name__ == "__main__":
    power_cut = re.search(r"acknowledged=(\d+)", Path("/proc/cmdline").read_text())
    try:
        asyncio.run(boot_after_power_cut(int(power_cut[1])) if power_cut else first_boot())
    except Exception:  # noqa: BLE001 - the host must hear of every failure
        traceback.print_exc()
        report("FAILED")
