"""A namespace of the rig's Kubernetes, with the release `kraft` and a counted load."""

import contextlib
import json
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.containers.engines import Engine
from tests.waiting import eventually

OLD_MANIFEST_COMMIT = "ea24dbc4"
"""The release 0.12.0, whose manifest the chart must take over."""
OLD_COMMIT = "767f3579"
"""The release 0.20.0, the oldest from which a rolling upgrade starts."""
OLD_IMAGE = f"localhost/kraft-node:{OLD_COMMIT}"
TOPIC = "counted"
TIMEOUT = "--timeout=9m"
_CLUSTER_NAMES = {"LOCALDOMAIN": "cluster.local"}


@dataclass(frozen=True)
class Namespace:
    rig: Engine
    name: str

    def kubectl(self, *words: str, stdin: str = "", check: bool = True) -> str:
        return self.rig.run("kubectl", "-n", self.name, *words, stdin=stdin, check=check).stdout

    def helm(self, *words: str, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.rig.run("helm", "-n", self.name, *words, TIMEOUT, stdin=stdin, check=check)

    def deploy(
        self, values: Mapping[str, Any], *flags: str, check: bool = True, chart: Path | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Install or upgrade the release, by default with the checkout's chart. Waits only for the hooks."""
        path = str(chart or self.rig.source / "deploy/chart")
        text = json.dumps({"image": self.rig.image, **values})
        return self.helm("upgrade", "--install", "kraft", path, "-f", "-", *flags, stdin=text, check=check)

    def uninstall(self) -> None:
        self.helm("uninstall", "kraft")
        self.until_gone()

    def until_gone(self) -> None:
        self.kubectl("wait", "--for=delete", "pod", "-l", "app.kubernetes.io/name=kraft", TIMEOUT)

    def until_ready(self) -> None:
        """Wait until all pods have the current template, and are in sync."""
        self.kubectl("rollout", "status", "statefulset/kraft", TIMEOUT)

    def until_logged(self, pod: str, text: str) -> str:
        """The line with this text in the log of a pod that exits."""
        self.kubectl("wait", "--for=create", f"pod/{pod}", TIMEOUT)
        exited = "--for=jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=1"
        self.kubectl("wait", exited, f"pod/{pod}", TIMEOUT)
        log = eventually(lambda: self.kubectl("logs", pod, check=False), lambda seen: text in seen)
        return next(line for line in log.splitlines() if text in line)

    def logged(self, event: str) -> list[str]:
        """The lines of an event in the logs of the running pods."""
        log = self.kubectl("logs", "--selector=app.kubernetes.io/name=kraft", "--tail=-1", check=False)
        return [line for line in log.splitlines() if f'"event": "{event}"' in line]

    def kraft(self, *words: str) -> Any:
        """The JSON of a command in the first pod."""
        return json.loads(self.kubectl("exec", "kraft-0", "--", "kraft", *words, "--output=json"))

    def host(self, index: int) -> str:
        return f"kraft-{index}.kraft.{self.name}.svc"

    def brokers(self, *flags: str) -> dict[str, dict[str, Any]]:
        """The registered brokers, by host."""
        listed = self.kraft("brokers", "list", *flags)["brokers"]
        return {each["address"].partition(":")[0]: each for each in listed}

    def volume(self, index: int) -> str:
        """The folder of a pod's volume."""
        claim = f"pvc/data-kraft-{index}"
        self.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", claim, TIMEOUT)
        return "/srv/pv/" + self.kubectl("get", claim, "--output=jsonpath={.spec.volumeName}")

    def _client(self, verb: str, settings: Mapping[str, str]) -> list[str]:
        servers = ",".join(f"{self.host(index)}:9092" for index in range(3))
        words = (f"{key}={value}" for key, value in {"bootstrap.servers": servers, **settings}.items())
        script = self.rig.source / "tests/containers/kubernetes/counted_load.py"
        return self.rig.command("python3", script, verb, TOPIC, *words, variables=_CLUSTER_NAMES)

    def numbers(self, settings: Mapping[str, str] | None = None) -> list[int]:
        """The numbers in the topic, with any duplicates."""
        return json.loads(subprocess.check_output(self._client("read", settings or {})))

    @contextlib.contextmanager
    def counted_load(self, settings: Mapping[str, str] | None = None) -> Iterator[Load]:
        """Write during the block. Afterwards, the topic must have each record exactly once."""
        line = self._client("write", settings or {})
        with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
            load = Load(writer)
            load.goes_on("the start")
            yield load
            result = json.loads(writer.communicate()[0])
        assert (result["errors"], result["acknowledged"]) == ([], result["sent"])
        assert self.numbers(settings) == list(range(result["sent"]))
        print(f"{result['sent']} records were sent, acknowledged, and read exactly once")


class Load:
    """A running writer."""

    def __init__(self, writer: subprocess.Popen[str]) -> None:
        self._writer = writer

    def acknowledged(self) -> int:
        print(file=self._writer.stdin, flush=True)
        return int(self._writer.stdout.readline())

    def goes_on(self, step: str) -> None:
        """Wait until further records are acknowledged after a step."""
        before = self.acknowledged()
        now = eventually(self.acknowledged, lambda count: count >= before + 20)
        print(f"after {step}: {now} acknowledged", flush=True)
