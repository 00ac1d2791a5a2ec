"""One seed is one story. Each story begins with a cluster that works and backs up amid faults.

- `steady`: the faults end.
- `topic`: one topic is restored under a new name, amid faults. A disaster may begin like that too.
- `topic-deleted-again`: the same, and the new topic is deleted, so that only older catalogs have it.
- `disaster`: all machines are lost. Another number of nodes restores amid faults, and the applications go on.
- `second-disaster`: the restored cluster is lost and restored too, usually after its origin's bucket is gone.
- `lagging-broker`: one broker cannot upload, so points are partial. Then come previews, and a disaster.
- `planned-end`: `steady`, and then a topic is deleted, the cluster stops, and is restored without a new URL.

The last cluster is then healed and judged.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from itertools import chain

from chaos.bucket import green_status, operators, restores, trials, verdicts, workloads
from chaos.bucket.conditions import (
    ACCOUNTS,
    EVENTS,
    FOR_EVER,
    SCRATCH,
    SMALL_LIMITS,
    TASKS,
    TIERED,
    draw_setup,
)
from chaos.bucket.forgetting import ForgettingJudge, renewal_seconds
from chaos.bucket.judged_cluster import JudgedCluster, watching
from chaos.bucket.readers import Auditor, LastAuditor
from chaos.bucket.stores import StoreFault, Trouble
from chaos.bucket.world import World
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.group_clients import LastOffsetFetcher
from chaos.cluster.clients.operator_client import ALL_BROKERS, TOPIC_RESOURCE
from chaos.cluster.clients.workers import LastWorker
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.machines.thread_races import thread_races
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import POLL_INTERVAL, ClusterResult, outcome_of
from chaos.judge.anomalies import Judgement, check
from chaos.simulation.planting import replaced
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.private.backups import RestoreTopic
from kraft.client.cluster import ClusterClient
from metadata.configs.bucket_keys import STORE_URL
from replication.tiers.best_copy import BRIEF_WAIT

STEADY = "steady"
ONE_TOPIC = "topic"
DELETED_TOPIC = "topic-deleted-again"
DISASTER = "disaster"
SECOND_DISASTER = "second-disaster"
STORIES = (STEADY, ONE_TOPIC, DELETED_TOPIC, DISASTER, DISASTER, SECOND_DISASTER, SECOND_DISASTER)
LAGGING_BROKER = "lagging-broker"
PLANNED_END = "planned-end"
STORMY_WAIT = 8.0
"""Seconds after which the faults end, if a step of the story still waits."""
PATIENCE = 45.0
"""Seconds for each step without faults. They exceed the longest back-off."""
OUTAGE = 3.0
"""Seconds before and after the skipped hours of a long outage."""
BACKLOG = 20.0
ROOM = 9000
"""Seconds of writes without a store, and the free bytes of the small bucket afterwards."""


class BucketHistory:
    """Runs one plan."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        self._plan = plan
        self._world = World(plan, printed=printed)
        self._rng = plan.chance("story")
        self._story = plan.scenario.operation or self._rng.choice((*STORIES, LAGGING_BROKER, PLANNED_END))
        self._setup = draw_setup(plan)
        self._phase = plan.length * self._setup.length / 2
        self._world.trace.note(self._story, self._setup)
        self._clusters = [JudgedCluster(self._world, self._setup)]
        self._steps = [self._story]
        self._is_stormy = False
        self._healed_at = 0.0
        self._named_gaps = restores.NamedGaps()

    @property
    def _own(self) -> JudgedCluster:
        return self._clusters[-1]

    def run(self) -> Judgement:
        """Run the history. Raises ViolationError or any unhandled exception."""
        with (
            watching(self._clusters),
            replaced(SMALL_LIMITS),
            longer_pauses(),
            shared_images(),
            self._named_gaps.listening(),
            thread_races(self._plan),
        ):
            self._begin()
            is_about_a_topic = self._story in (ONE_TOPIC, DELETED_TOPIC)
            may_restore_a_topic = self._story != STEADY
            if is_about_a_topic or (may_restore_a_topic and self._rng.random() < 0.2):
                self._restore_topic()
            if self._story == LAGGING_BROKER:
                self._let_a_broker_lag()
            if self._story in (DISASTER, SECOND_DISASTER, LAGGING_BROKER):
                self._restore_cluster()
            if self._story == SECOND_DISASTER:
                self._restore_cluster(loses_origin=self._rng.random() < 0.7)
            self._finish_applications()
            self._judge_idle_cluster()
            if self._story != PLANNED_END:
                green_status.check_unannounced_loss(self._own)
            if self._story == PLANNED_END:
                self._own.do(partial(restores.delete_after_last_record, self._own))
                restores.stop_after_last_record(self._own)
        if self._story == PLANNED_END:
            restores.check_forgotten_url(self._own)
        return check([])

    def result(self, problem: str | None) -> ClusterResult:
        """Build the history's result. Committed batches count as operations."""
        world = self._world
        faults = [cluster.faults for cluster in self._clusters]
        ledgers = [ledger for cluster in self._clusters for ledger in cluster.ledgers.values()]
        forks = Counter({"elections that lost records": sum(len(ledger.branches) - 1 for ledger in ledgers)})
        return ClusterResult(
            seed=world.plan.seed,
            problem=problem,
            trace=world.trace.checksum,
            operations=sum(len(ledger.last.entries) for ledger in ledgers),
            callbacks_run=world.simulator.callbacks_run,
            length=world.simulator.now - world.simulator.began,
            faults=(
                *(f"{step}#0" for step in self._steps),
                *chain(*(injector.happened for injector in faults)),
            ),
            clients=self._setup.workloads,
            exercised=tuple(
                sum(
                    (injector.exercised for injector in faults), world.exercised + world.stores.met + forks
                ).items()
            ),
        )

    # -- steps ------------------------------------------------------------------------------------

    def _begin(self) -> None:
        own = self._own
        setup = self._setup
        own.start()
        self._until("the bucket is not claimed", lambda: setup.is_store_late or own.image.bucket.url)
        own.do(partial(workloads.create_topics, own))
        self._start_applications()
        self._begin_faults()
        if setup.is_store_late:
            self._steps.append("store-turned-on")
            self._world.run_for(self._rng.uniform(0.0, self._phase))
            self._do("turn the store on", partial(operators.configure, ALL_BROKERS, {STORE_URL: own.url}))
            for topic in setup.topics(own.rates):
                if topic != SCRATCH and (configs := setup.tiering(topic)):
                    self._do(f"tier {topic}", partial(operators.configure, (TOPIC_RESOURCE, topic), configs))
        self._world.run_for(self._phase)
        if ACCOUNTS in setup.workloads and ACCOUNTS in setup.tiered:
            for configs in ({"cleanup.policy": "delete", **FOR_EVER}, TIERED):
                self._do(
                    "tier a compacted topic",
                    partial(operators.configure, (TOPIC_RESOURCE, ACCOUNTS), configs),
                )
        self._world.run_for(self._phase * self._rng.uniform(0.5, 1.0))
        if setup.has_long_outage:
            self._lose_the_store_for_hours()
        if setup.has_small_bucket:
            self._fill_the_bucket()

    def _start_applications(self) -> None:
        own = self._own
        self._world.start(
            *workloads.applications(own),
            Auditor(own),
            operators.BackupCreator(own),
            green_status.StatusWatcher(own),
            operators.TopicOperator(own),
        )

    def _lose_the_store_for_hours(self) -> None:
        """Writes and stops go on without the store."""
        world = self._world
        own = self._own
        self._steps.append("store-away-for-hours")
        outage = StoreFault(Trouble.AWAY, self._rng.choice((None, None, own.brokers[0])))
        world.stores.faults.append(outage)
        world.run_for(OUTAGE)
        world.trace.note("hours pass")
        world.simulator.skip(self._rng.uniform(2, 10) * 3600)
        world.run_for(OUTAGE)
        self._heal()
        world.stores.faults.append(outage)
        trials.write_without_store(own)
        trials.stop_without_store(own)
        world.run_for(OUTAGE)
        if any(broker.replicas.candidates for broker in map(own.broker, own.brokers) if broker is not None):
            world.run_for(BRIEF_WAIT + OUTAGE)  # so that clients meet a leader without a catalog
        world.stores.faults.clear()

    def _let_a_broker_lag(self) -> None:
        """Preview each topic's restore while the last broker cannot upload."""
        own = self._own
        world = self._world
        if len(own.brokers) > 1:
            world.stores.faults.append(StoreFault(Trouble.THROTTLES, own.brokers[-1]))
        world.run_for(OUTAGE)
        for topic in self._setup.workloads:
            asked = RestoreTopic(topic, "preview", validate_only=True)
            self._do(f"preview the restore of {topic}", partial(restores.restore_topic, own, asked))
        self._is_stormy = True  # a whole point may need this fault to end, even if all others have

    def _fill_the_bucket(self) -> None:
        """A backlog grows beyond the bucket's room. Retention deletes each record after its upload."""
        world = self._world
        own = self._own
        self._steps.append("bucket-full")
        self._heal()
        world.stores.faults.append(StoreFault(Trouble.AWAY))
        world.run_for(BACKLOG)
        world.kill_clients()
        world.stores.capacity = sum(map(len, own.store.objects.values())) + ROOM
        world.stores.faults.clear()
        world.overcome(lambda: verdicts.unsaved(own), 3 * PATIENCE)
        world.stores.capacity = None

    def _restore_topic(self) -> None:
        topic = self._rng.choice(self._setup.workloads)
        share = self._rng.choice((0.0, 0.3, 0.5, 1.0))
        self._own.faults.crowd(self._rng)
        self._do(f"restore {topic}", partial(operators.restore_topic, self._own, topic, share))
        if self._story == DELETED_TOPIC:
            self._await(partial(verdicts.unrestored, self._own))
            self._stop([client for client in self._world.clients if isinstance(client, Auditor)])
            self._do("delete the restored topic", partial(operators.delete_restored_topic, self._own))
        self._world.run_for(self._phase * self._rng.random())

    def _restore_cluster(self, *, loses_origin: bool = False) -> None:
        world = self._world
        old_cluster = self._own
        if loses_origin:
            self._await(partial(verdicts.unrestored, old_cluster))
        self._until("no restore point comes", partial(self._points, loses_origin=loses_origin))
        if loses_origin:
            self._steps.append("origin-gone")
            old_cluster.ancestors[0].store.objects.clear()
        point = self._rng.choice(("", self._rng.choice(self._points(loses_origin=loses_origin))))
        old_cluster.faults.destroy()
        world.kill_clients()
        green_status.put_back(old_cluster)
        self._clusters.append(own := JudgedCluster(world, self._setup, old_cluster, point))
        for machine in own.machines.values():
            machine.start()
        self._begin_faults()
        if self._rng.random() < 0.6:
            world.simulator.run(world.simulator.now + STORMY_WAIT, lambda: own.image.restore.is_pending)
        own.faults.crowd(self._rng)
        self._until("the metadata are not restored", lambda: own.image.restore.is_complete)
        self._named_gaps.judge(own)
        if TOPIC in self._setup.workloads and self._rng.random() < 0.5:
            self._check_offsets()
        self._start_applications()
        world.run_for(self._phase * self._rng.uniform(0.3, 1.2))

    def _points(self, *, loses_origin: bool) -> list[str]:
        """The kept restore points that have the topics of all applications."""
        needed = self._setup.topics(self._own.rates).keys() - {SCRATCH}
        return [
            str(catalog.name)
            for catalog, *_ in self._own.catalogs.kept()
            if catalog.name.is_whole
            and needed <= {topic.name for topic in catalog.topics.values()}
            and not (loses_origin and catalog.origins)
        ]

    def _check_offsets(self) -> None:
        own = self._own
        self._do("fetch offsets", LastOffsetFetcher(own.context, next(own.world.client_numbers)).work)
        _require(verdicts.wrong_offsets(own))

    def _finish_applications(self) -> None:
        own = self._own
        world = self._world
        self._heal()
        self._stop([client for client in world.clients if not isinstance(client, workloads.EagerCopier)])
        self._await(lambda: chain(verdicts.unsettled(own), verdicts.wrong_copies(own)))
        self._stop(list(world.clients))
        if TASKS in self._setup.workloads:
            world.start(worker := LastWorker(own.context, next(world.client_numbers)))
            self._until("the queue is not drained", lambda: worker.done)
        self._await(partial(verdicts.unsettled, own))
        if TOPIC in self._setup.workloads:
            self._check_offsets()
        for verdict in (
            verdicts.wrong_replicas,
            verdicts.torn_transactions,
            verdicts.wrong_copies,
            verdicts.lost_tasks,
        ):
            _require(verdict(own))

    def _judge_idle_cluster(self) -> None:
        own = self._own
        if operators.dropped_points(own):
            self._do("release the dropped records", partial(operators.release_dropped_points, own))
        if Trouble.FAILS_DELETES.value in own.rates.every:  # no later expiry makes up for the last one
            self._world.stores.faults.append(StoreFault(Trouble.FAILS_DELETES))
            self._world.run_for(self._setup.backup_retention + OUTAGE)
            self._world.stores.faults.clear()
        self._world.start(auditor := LastAuditor(own))
        self._await(lambda: () if auditor.done else (f"a consumer is stuck at {auditor.positions}",))
        wanted = (
            ForgettingJudge(max(self._healed_at, self._world.stores.last_late_effect_at)).unforgotten,
            verdicts.unsettled,
            verdicts.unrestored,
            verdicts.unsaved,
            verdicts.undeleted,
            verdicts.unexpired,
            verdicts.unrecovered,
        )
        patience = PATIENCE + 2 * renewal_seconds(own)  # a renewal that began before a cleaning is repeated
        self._await(lambda: chain.from_iterable(verdict(own) for verdict in wanted), patience)
        own.check_disks()
        if EVENTS in self._setup.workloads:
            self._world.start(reader := trials.ColdReader(own))
            self._until("a read from a slow store does not end", lambda: reader.done)

    # -- faults, clients and time -----------------------------------------------------------------

    def _begin_faults(self) -> None:
        self._is_stormy = True
        self._own.faults.begin()

    def _heal(self) -> None:
        self._own.check_disks()
        self._is_stormy = False
        self._own.faults.heal()
        self._healed_at = self._world.simulator.now

    def _stop(self, clients: list[SimulatedClient]) -> None:
        for client in clients:
            client.stop()
        self._await(lambda: (f"{client.name} does not finish" for client in clients if not client.done))

    def _do(self, what: str, job: Callable[[ClusterClient], Awaitable[object]]) -> None:
        self._world.trace.note("operator:", what)
        self._world.start(errand := operators.Errand(self._own, job))
        self._await(
            lambda: () if errand.stopping.is_set() else (f"the operator cannot {what}: {errand.refusal}",)
        )

    def _until(self, complaint: str, is_true: Callable[[], object]) -> None:
        self._await(lambda: () if is_true() else (complaint,))

    def _await(self, obstacles: Callable[[], Iterable[str]], patience: float = PATIENCE) -> None:
        world = self._world
        since = self._world.simulator.now
        while self._is_stormy and any(obstacles()):
            world.run_for(POLL_INTERVAL)
            if world.simulator.now - since > STORMY_WAIT:
                self._heal()
        world.overcome(obstacles, patience)


def _require(problems: Iterable[str]) -> None:
    for problem in problems:
        raise ViolationError(problem)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(BucketHistory(Plan(seed, scenario=scenario)))
