"""The clients of a run and the topics they need."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from chaos.harness.clients.crew import RECORDS_PER_CLIENT
from chaos.harness.clients.logins import user_of
from chaos.harness.clients.observations import READ_BACK
from chaos.harness.clients.tasks import ClientRole, Library, Task
from chaos.harness.options import HarnessOptions, Workload
from chaos.queues.queue import HARNESS_QUEUE as QUEUE
from kafkawire.access.acls import Acl, AclOperation, ResourceType
from kraft.launch.secure.accounts import allow

PARTITIONS = 3
MEMBERS = 2
COPIERS = {Library.CONFLUENT, Library.KRAFT}
"""Libraries used for transactions. aiokafka commits transactional offsets without the group generation."""
LARGE_SIZE = 70_000_000
LARGE_EVERY = 15.0
"""Seconds between two large records of one producer."""

MAX_LARGE_RECORDS = 20
"""Maximum large records per producer, regardless of run length: each is stored on three disks."""

LARGE_CONFIGS = {"max.message.bytes": "80000000", "segment.bytes": "200000000"}
LARGE_LIBRARIES = {Library.CONFLUENT, Library.KRAFT}
SHARE_OF_TIME = 0.95
"""Producers are paced to be done after this share of the run, if nothing holds them up."""


@dataclass(frozen=True, slots=True)
class Cast:
    """The clients, topics (name, partitions) and groups of a run. `configs` holds topic overrides."""

    tasks: tuple[Task, ...]
    topics: tuple[tuple[str, int], ...]
    groups: tuple[str, ...]
    configs: Mapping[str, Mapping[str, str]]

    @property
    def records(self) -> int:
        """Expected number of acknowledged records: originals plus copies."""
        copied = {task.topic for task in self.tasks if task.role is ClientRole.COPY}
        producers = [task for task in self.tasks if task.role is ClientRole.PRODUCE]
        return sum(task.records * (2 if task.topic in copied else 1) for task in producers)

    @property
    def copier_acls(self) -> set[Acl]:
        """The permissions that copiers need besides those of a writer."""
        return {
            allow(user_of(task.role), AclOperation.READ, resource_type, prefix)
            for task in self.tasks
            if task.role is ClientRole.COPY
            for resource_type, prefix in ((ResourceType.TOPIC, task.topic), (ResourceType.GROUP, task.group))
        }


def cast(options: HarnessOptions, bootstrap: str, directory: Path) -> Cast:
    """Plan one topic and its clients for each workload and library."""
    casting = _Casting(options, bootstrap, directory)
    for workload in options.workloads:
        match workload:
            case Workload.PRODUCE:
                casting.produce()
            case Workload.GROUP:
                casting.group()
            case Workload.COPY:
                casting.copy()
            case Workload.LARGE:
                casting.large()
            case Workload.QUEUE:
                casting.queue()
    return casting.done()


class _Casting:
    def __init__(self, options: HarnessOptions, bootstrap: str, directory: Path) -> None:
        self._options = options
        self._bootstrap = bootstrap
        self._directory = directory
        self._tasks: list[Task] = []
        self._topics: list[tuple[str, int]] = []
        self._groups: list[str] = []
        self._configs: dict[str, Mapping[str, str]] = {}

    def done(self) -> Cast:
        """Divide the records and the rate among producers without their own quota."""
        producers = sum(task.role is ClientRole.PRODUCE and not task.records for task in self._tasks)
        share, rest = divmod(self._options.records, max(1, producers))
        rate = self._options.records / self._options.duration / SHARE_OF_TIME / max(1, producers)
        tasks = []
        produced = 0
        for number, task in enumerate(self._tasks):
            named = replace(task, first_record=number * RECORDS_PER_CLIENT)
            if task.role is ClientRole.PRODUCE and not task.records:
                named = replace(named, records=share + (produced < rest), rate=rate)
                produced += 1
            tasks.append(named)
        return Cast(tuple(tasks), tuple(self._topics), tuple(self._groups), self._configs)

    def produce(self) -> None:
        """Each library writes one topic and reads the next library's topic."""
        libraries = self._options.libraries
        topics = [self._topic(f"produced-{library}") for library in libraries]
        for index, library in enumerate(libraries):
            self._add(library, ClientRole.PRODUCE, f"producer-{library}", topics[index])
            self._add(library, ClientRole.READ, f"reader-{library}", topics[(index + 1) % len(topics)])

    def group(self) -> None:
        """A producer, and a group of two members that reads and commits."""
        for library in self._options.libraries:
            topic = self._topic(f"grouped-{library}")
            group = f"group-{library}"
            self._groups.append(group)
            self._add(library, ClientRole.PRODUCE, f"feeder-{library}", topic)
            for number in range(1, MEMBERS + 1):
                self._add(library, ClientRole.GROUP, f"member-{library}-{number}", topic, group=group)

    def copy(self) -> None:
        """A producer, and two transactional copiers in a group."""
        for library in self._options.libraries:
            if library not in COPIERS:
                continue
            source = self._topic(f"source-{library}")
            target = self._topic(f"copy-{library}")
            group = f"copiers-{library}"
            self._groups.append(group)
            self._add(library, ClientRole.PRODUCE, f"writer-{library}", source)
            for number in range(1, MEMBERS + 1):
                self._add(
                    library, ClientRole.COPY, f"copier-{library}-{number}", source, target=target, group=group
                )

    def large(self) -> None:
        """A producer of large records, and a reader."""
        count = max(1, min(MAX_LARGE_RECORDS, int(self._options.duration / LARGE_EVERY)))
        for library in self._options.libraries:
            if library not in LARGE_LIBRARIES:
                continue
            topic = self._topic(f"large-{library}")
            self._configs[topic] = LARGE_CONFIGS
            self._add(library, ClientRole.PRODUCE, f"lifter-{library}", topic)
            self._tasks[-1] = replace(self._tasks[-1], records=count, rate=1 / LARGE_EVERY, size=LARGE_SIZE)
            self._add(library, ClientRole.READ, f"receiver-{library}", topic)

    def queue(self) -> None:
        """A producer of tasks, and two processes of workers. Only our own client has this workload."""
        topic = self._topic(QUEUE.topic)
        self._groups.append(QUEUE.group)
        self._add(Library.KRAFT, ClientRole.PRODUCE, "employer-kraft", topic, group=QUEUE.group)
        for number in range(1, MEMBERS + 1):
            self._add(Library.KRAFT, ClientRole.WORK, f"worker-kraft-{number}", topic, group=QUEUE.group)

    def _topic(self, name: str) -> str:
        self._topics.append((name, PARTITIONS))
        return name

    def _add(
        self, library: Library, role: ClientRole, name: str, topic: str, *, target: str = "", group: str = ""
    ) -> None:
        journal = str(self._directory / f"{name}.journal")
        topics = ((topic, PARTITIONS),)
        self._tasks.append(
            Task(
                name=name,
                library=library,
                role=role,
                bootstrap=self._bootstrap,
                journal=journal,
                topics=topics,
                target=target,
                group=group,
            )
        )


def read_back_task(plan: Cast, bootstrap: str, directory: Path) -> Task:
    """The task of the final read-back client."""
    journal = str(directory / f"{READ_BACK}.journal")
    return Task(READ_BACK, Library.KRAFT, ClientRole.READ_BACK, bootstrap, journal, plan.topics)
