"""Share groups of console share consumers, inspected with kafka-share-groups."""

import contextlib
import re
from collections.abc import Iterator

from interop.java_tools.tools import Running, Tools
from interop.shared.reporting import Deadline, expect, refused

LACKING = {
    **dict.fromkeys(
        ("share_release", "share_close", "share_lock_expiry", "share_renew"),
        "the console share consumer gives every record the same acknowledgement, at once",
    ),
    "share_two_members": "the console share consumer cannot hold a record",
    "share_read_committed": "the console producer has no transactions",
}
"""The reason for each step that the tools cannot do."""


class _Queue:
    """A share group that starts at the beginning of its topic. The topic has the group's name."""

    def __init__(self, tools: Tools, of: str, records: int, *configs: str) -> None:
        self._tools = tools
        self.name = tools.name(of)
        added = ",".join(("share.auto.offset.reset=earliest", *configs))
        tools.run("configs", "--alter", "--group", self.name, "--add-config", added)
        tools.create_topic(of, 1)
        self.send(range(records))

    def send(self, numbers: range) -> None:
        self._tools.produce(self.name, [f"k{number}\tv{number}" for number in numbers])

    def admin(self, *arguments: str) -> str:
        return self._tools.run("share-groups", "--group", self.name, *arguments)

    @contextlib.contextmanager
    def member(self, wanted: str, *arguments: str) -> Iterator[Running]:
        """Run a member, and enter the block when exactly these deliveries, as `value:count`, have come."""
        where = ("--topic", self.name, "--group", self.name, "--formatter-property", "print.delivery=true")
        running = self._tools.start("console-share-consumer", *where, *arguments)
        with self._tools.cleaned(running):
            self._tools.until("deliveries", [running], lambda: len(running.lines) >= len(wanted.split()))
            found = re.findall(r"Delivery:(\d+)\t(\w+)", "\n".join(running.read(2)))
            expect("deliveries", sorted(f"{value}:{count}" for count, value in found), wanted.split())
            yield running

    def expect(self, wanted: str, *arguments: str) -> None:
        with self.member(wanted, *arguments) as running:
            running.interrupt()

    def until_lag(self, lag: int) -> None:
        row = re.compile(rf"{re.escape(self.name)}\s+0\s+\d+\s+{lag}\b")
        deadline = Deadline()
        while deadline.left(f"a lag of {lag}"):
            if row.search(self.admin("--describe", "--offsets")):
                return


def share_reject(tools: Tools) -> None:
    """Rejected records do not return."""
    queue = _Queue(tools, "rejecting", 2)
    queue.expect("v0:1 v1:1", "--reject")
    queue.until_lag(0)


def share_delivery_limit(tools: Tools) -> None:
    """A record does not return after its last delivery."""
    _Queue(tools, "releasing", 1, "share.delivery.count.limit=2").expect("v0:1 v0:2", "--release")


def share_record_limit(tools: Tools) -> None:
    """The records of one batch arrive one by one, each once."""
    strict = (
        "--command-property",
        "share.acquire.mode=record_limit",
        "--command-property",
        "max.poll.records=1",
    )
    _Queue(tools, "strict", 3).expect("v0:1 v1:1 v2:1", *strict)


def share_dead_letter(tools: Tools) -> None:
    """A rejected record reaches the dead letter topic."""
    dead = f"dlq.{tools.name('dead')}"
    tools.run("topics", "--create", "--topic", dead, "--config", "errors.deadletterqueue.group.enable=true")
    configs = (f"errors.deadletterqueue.topic.name={dead}", "errors.deadletterqueue.copy.record.enable=true")
    _Queue(tools, "dying", 1, *configs).expect("v0:1", "--reject")
    letter = tools.consumer(dead, "--from-beginning", "--max-messages", "1").finish()
    expect("the dead letter", letter.split()[-2:], ["k0", "v0"])


def share_describe_group(tools: Tools) -> None:
    """List a group with one member, and describe its state and assignment."""
    queue = _Queue(tools, "listed-queue", 1)
    with queue.member("v0:1"):
        expect("the group is listed", queue.name in tools.run("share-groups", "--list").split(), True)
        expect("state and members", queue.admin("--describe", "--state").split()[-2:], ["Stable", "1"])
        expect("assignment", queue.admin("--describe", "--members").split()[-1], f"{queue.name}:0")


def share_offsets(tools: Tools) -> None:
    """Describe, reset and delete the offsets, then delete the group."""
    queue = _Queue(tools, "offsets", 2)
    queue.expect("v0:1 v1:1")
    queue.send(range(2, 3))
    queue.until_lag(1)
    queue.admin("--reset-offsets", "--topic", queue.name, "--to-earliest", "--execute")
    queue.expect("v0:1 v1:1 v2:1")
    expect(
        "deletion of offsets", "Successful" in queue.admin("--delete-offsets", "--topic", queue.name), True
    )
    expect("deletion of the group", "was successful" in queue.admin("--delete"), True)


def share_reset_nonempty(tools: Tools) -> None:
    """Reset the offsets of a group that has a member."""
    queue = _Queue(tools, "busy", 1)
    with queue.member("v0:1"):
        queue.admin("--reset-offsets", "--topic", queue.name, "--to-earliest", "--execute")
    raise refused("a reset of a group with a member")


STEPS = (
    share_reject,
    share_delivery_limit,
    share_record_limit,
    share_dead_letter,
    share_describe_group,
    share_offsets,
    share_reset_nonempty,
)
