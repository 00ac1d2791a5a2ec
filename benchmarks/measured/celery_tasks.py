"""Celery's tasks a second on one node, beside those on Redis with `appendonly yes`.

Both brokers run at once, each with a worker and a client of the same app, and get the load in turns. A round
pauses the worker by SIGSTOP, sends a backlog, and lets the worker complete the backlog. Then the client sends
while the worker runs, and then waits for each result. Each figure is the median of the rounds.

Results take `rpc://` on kraft-node, and Redis's own backend on Redis. At the end, urgent tasks join a deep
queue.
"""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, compared
from kraft.launch.children import reserve_port

ROOT = Path(__file__).resolve().parents[2]
TASKS = 800
DEEP_BACKLOG = 100_000
PATIENCE = 60.0
_WORKER = ("-m", "celery", "-A", "benchmarks.celery_app", "--quiet", "worker", "--pool=prefork")
_OPTIONS = ("--concurrency=2", "--without-gossip", "--without-mingle", "--loglevel=error")
_PREFETCHING = "with the default prefetch"
_NOT_PREFETCHING = "with `worker_disable_prefetch`"


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure a backlog, a client beside a running worker, round trips, and urgent tasks."""
    if shutil.which("redis-server") is None:
        bench.say("skipped: redis-server is not installed")
        return []
    async with bench.cluster(1, 1) as cluster:
        url = f"kraft://{cluster.plan.bootstrap}"
        pids = node_pids(cluster)
        own, redis = await asyncio.to_thread(_rounds, bench, url, pids)

    def figure(name: str, key: str, unit: str) -> Figure:
        return compared(name, unit, own[key], "Redis", redis[key])

    def urgent(key: str) -> Figure:
        name = f"tasks that start before an urgent task behind {_depth(bench):,} tasks, {key}, p50"
        return Figure(name, own[key][0], "tasks", note=f"{redis[key][0]:.0f} on Redis")

    return [
        compared("round trip from `delay()` to `get()`, p50", "ms", own["trip"], "Redis", redis["trip"]),
        figure("completed tasks, from a backlog", "backlog", "tasks/s"),
        figure("completed tasks, while a client sends", "stream", "tasks/s"),
        figure("calls of `delay()` by one thread", "sending", "calls/s"),
        *(
            figure(f"CPU of the {part} for each task, while a client sends", part, "µs")
            for part in ("broker", "worker's main process", "client")
        ),
        urgent(_PREFETCHING),
        urgent(_NOT_PREFETCHING),
    ]


def _depth(bench: Bench) -> int:
    return bench.rounds(DEEP_BACKLOG, DEEP_BACKLOG // 50)


def _rounds(bench: Bench, url: str, pids: Mapping[str, int]) -> list[dict[str, list[float]]]:
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(bench.directory())
        port = reserve_port()
        settings = ("--bind", "127.0.0.1", "--port", str(port), "--dir", str(directory), "--save", "")
        logging = ("--logfile", str(directory / "redis.log"))
        redis = stack.enter_context(_running(["redis-server", *settings, *logging, "--appendonly", "yes"]))
        (node,) = pids.values()
        sides = [
            _Side(stack, url, node, directory / "own"),
            _Side(stack, f"redis://127.0.0.1:{port}", redis.pid, directory / "redis"),
        ]
        for side in sides:
            side.send(100)
            side.await_completion()
        for _ in range(bench.rounds(5, 2)):
            for side in sides:
                side.run_round(bench)
        for side in sides:
            side.urge(_depth(bench))
        return [side.results for side in sides]


@contextlib.contextmanager
def _running(command: Sequence[str], **environment: str) -> Iterator[subprocess.Popen[str]]:
    """A program in its own session, as the nodes are: Linux divides the cores among sessions."""
    pipe = subprocess.PIPE
    variables = {**os.environ, "PYTHONWARNINGS": "ignore:You're running the worker", **environment}
    with subprocess.Popen(
        ["setpriv", "--pdeathsig=KILL", *command] if shutil.which("setpriv") else command,
        cwd=ROOT,
        env=variables,
        stdin=pipe,
        stdout=pipe,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


class _Side:
    """One broker's worker and client."""

    def __init__(self, stack: contextlib.ExitStack, url: str, broker_pid: int, count: Path) -> None:
        self.results: dict[str, list[float]] = defaultdict(list)
        count.touch()
        self._count = count
        self._sent = 0
        self._name = url.partition(":")[0]
        results = url if self._name == "redis" else "rpc://"
        variables = {"BENCHMARK_BROKER": url, "BENCHMARK_RESULTS": results, "BENCHMARK_COUNT": str(count)}
        self._variables = variables
        self._worker = stack.enter_context(_running([sys.executable, *_WORKER, *_OPTIONS], **variables))
        client = [sys.executable, "-m", "benchmarks.celery_app"]
        self._client = stack.enter_context(_running(client, **variables))
        self._pids = {
            "broker": broker_pid,
            "worker's main process": self._worker.pid,
            "client": self._client.pid,
        }

    def _ask(self, action: str, tasks: int) -> float:
        assert self._client.stdin is not None and self._client.stdout is not None  # noqa: PT018
        print(action, tasks, file=self._client.stdin, flush=True)
        return float(self._client.stdout.readline())

    def send(self, tasks: int) -> float:
        """Send tasks one by one, and return the seconds that the calls took."""
        self._sent += tasks
        return self._ask("send", tasks)

    def await_completion(self) -> None:
        """Wait until all tasks that were sent are completed."""
        deadline = time.monotonic() + PATIENCE
        while self._count.stat().st_size < self._sent:
            if time.monotonic() > deadline:
                raise TimeoutError(f"the worker on {self._name} has not completed its tasks")
            time.sleep(0.004)

    def run_round(self, bench: Bench) -> None:
        """Add one value to each result."""
        self._worker.send_signal(signal.SIGSTOP)
        self.results["sending"].append(TASKS / self.send(TASKS))
        with bench.metered(f"{self._name} backlog", self._pids) as measured:
            self._worker.send_signal(signal.SIGCONT)
            self.await_completion()
        self.results["backlog"].append(TASKS / measured.seconds)
        with bench.metered(f"{self._name} stream", self._pids) as measured:
            self.send(TASKS)
            self.await_completion()
        self.results["stream"].append(TASKS / measured.seconds)
        for part, cpu in measured.cpu.items():
            self.results[part].append(cpu.total / TASKS * 1e6)
        self.results["trip"].append(self._ask("round_trips", 100) * 1000)

    def urge(self, depth: int) -> None:
        """Fill the deep queue, and send urgent tasks to a worker with prefetch and to a worker without."""
        self._ask("fill", depth)
        for key, variables in ((_PREFETCHING, {}), (_NOT_PREFETCHING, {"BENCHMARK_NO_PREFETCH": "1"})):
            self._sent = self._count.stat().st_size + 10
            command = [sys.executable, *_WORKER, *_OPTIONS, "--queues=deep", "--hostname=deep@%h"]
            with _running(command, **self._variables, **variables) as worker:
                self.await_completion()
                self.results[key].append(self._ask("urge", 15))
                worker.terminate()
                worker.wait(PATIENCE)
