"""The chart's hooks: `hook.py before|after STATEFULSET NAMESPACE REPLICAS`.

`before` drains the brokers of the pods that the change removes, and stops the change if that fails. `after`
unregisters those brokers, and applies the file in the variable APPLY. Broker ids follow the order of joining,
so a broker's pod is read from its address. A rollback runs this script in an older image, so it uses only the
command line.
"""

import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

PATIENCE = 3600
"""Seconds for which a step is tried. Helm's `--timeout` ends the user's wait, but no hook learns its value.

This limit only ends a Job that Helm has left behind.
"""
RETRY_INTERVAL = 5
MISTAKE = 2
"""The exit status of `kraft` for a wrong command line or file."""
LOGIN = Path("/tmp/login.conf")

Broker = dict[str, Any]


class HookError(Exception):
    """The hook cannot do its work. The message has the next step."""


class MistakeError(HookError):
    """A command has refused its input, so another try is useless."""


class Release(NamedTuple):
    """The release after the change. `name` is that of its StatefulSet."""

    name: str
    namespace: str
    replicas: int

    def host(self, index: int) -> str:
        return f"{self.name}-{index}.{self.name}.{self.namespace}.svc"

    def index_of(self, broker: Broker) -> int | None:
        """The number of a broker's pod, or None for a broker outside this release."""
        found = re.match(rf"{self.name}-(\d+)\.", broker["address"] or "")
        return int(found[1]) if found and broker["address"].startswith(self.host(int(found[1]))) else None

    def surplus(self, brokers: Iterable[Broker]) -> list[Broker]:
        """The brokers whose pods the change removes, or has removed."""
        return [each for each in brokers if (self.index_of(each) or 0) >= self.replicas]

    def is_complete(self, brokers: list[Broker]) -> bool:
        """Whether the release's pods have running brokers, and the removed pods have stopped."""
        running = [each for each in brokers if each["state"] != "down"]
        return len(running) >= self.replicas and not self.surplus(running)


def write_login() -> None:
    """Write the client settings: those of admin in a secure cluster."""
    lines = []
    if password := os.environ.get("ADMIN_PASSWORD", "").strip():
        authority = LOGIN.with_name("ca.crt")
        authority.write_text(os.environ.get("AUTHORITY", ""))
        lines = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"ssl.ca.location={authority}"]
        lines += ["sasl.username=admin", f"sasl.password={password}"]
    LOGIN.write_text("\n".join(lines))


def kraft(release: Release, *words: object, stdin: str = "") -> str:
    """The output of a command. Raises HookError."""
    server = f"{release.name}-bootstrap.{release.namespace}.svc:9092"
    line = ["kraft", *map(str, words), "-b", server, "--command-config", str(LOGIN)]
    done = subprocess.run(line, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode:
        kind = MistakeError if done.returncode == MISTAKE else HookError
        raise kind(f"kraft {' '.join(map(str, words))}: {done.stderr.strip()}")
    return done.stdout


def list_brokers(release: Release) -> list[Broker]:
    """Raises HookError."""
    return list(json.loads(kraft(release, "brokers", "list", "--output=json"))["brokers"])


def surplus_brokers(release: Release) -> list[Broker]:
    """Raises HookError, also if the pod of a broker is unknown."""
    brokers = list_brokers(release)
    if strangers := [each["node_id"] for each in brokers if release.index_of(each) is None]:
        raise HookError(f"The address of broker {strangers[0]} names no pod of this release.")
    return release.surplus(brokers)


def has_surplus_pod(release: Release) -> bool:
    """Whether DNS knows a pod that the change removes. DNS also knows pods that are not ready."""
    try:
        addresses = socket.getaddrinfo(
            f"{release.name}.{release.namespace}.svc", 9092, type=socket.SOCK_STREAM
        )
        if max(sum(each[0] == family for each in addresses) for family, *_ in addresses) > release.replicas:
            return True
        socket.getaddrinfo(release.host(release.replicas), 9092)
    except socket.gaierror as error:
        return error.errno not in {socket.EAI_NONAME, socket.EAI_NODATA}
    return True


def before(release: Release) -> None:
    """Empty the surplus brokers. A cluster that is down must not block the upgrade that repairs it."""
    try:
        surplus = surplus_brokers(release)
    except HookError as error:
        if has_surplus_pod(release):
            raise HookError(f"cannot scale down while the brokers' replicas are unknown. {error}") from None
        print(f"DNS lists no pod that this change removes, so the change goes on. {error}")
        return
    begun = []
    try:
        for each in surplus:
            kraft(release, "brokers", "drain", each["node_id"], "--no-wait")
            begun += [] if each["drain"] else [each["node_id"]]
        for each in surplus:
            print(f"Draining broker {each['node_id']} at {each['address']}.")
            kraft(release, "brokers", "drain", each["node_id"])
    except HookError as error:
        for node_id in begun:
            kraft(release, "brokers", "drain", node_id, "--undo")
        raise HookError(f"cannot scale down to {release.replicas} without losing replicas. {error}") from None


def after(release: Release) -> None:
    """Unregister the drained brokers, and apply the file, once the release's pods are the running ones."""

    def finish() -> None:
        brokers = list_brokers(release)
        if not release.is_complete(brokers):
            states = ", ".join(f"{each['address']} is {each['state']}" for each in brokers)
            raise HookError(f"the cluster does not have its {release.replicas} pods: {states}")
        for each in release.surplus(brokers):
            kraft(release, "brokers", "unregister", each["node_id"], "--execute")
            print(f"Unregistered broker {each['node_id']}.")

    repeat(finish)
    if text := os.environ.get("APPLY"):
        repeat(lambda: print(kraft(release, "apply", "-", "--execute", stdin=text)))


def repeat(step: Callable[[], None]) -> None:
    """Try a step until it succeeds, since pods start and restart meanwhile. Raises the last HookError."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return step()
        except HookError as error:
            if isinstance(error, MistakeError) or time.monotonic() > deadline:
                raise
            print(f"Waiting: {error}")
        time.sleep(RETRY_INTERVAL)


if __name__ == "__main__":
    step, name, namespace, replicas = sys.argv[1:]
    write_login()
    try:
        {"before": before, "after": after}[step](Release(name, namespace, int(replicas)))
    except HookError as error:
        sys.exit(f"error: {error}")
