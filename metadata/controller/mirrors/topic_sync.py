"""Creates, grows and configures the topics of a mirror, by the rules that hold for any client."""

from collections.abc import Callable, Generator, Sequence
from contextlib import closing

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.private.mirrors import MirrorProblem, MirrorState, ProblemKind
from kafkawire.steps import Done, advance
from metadata.controller.commands.config_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.controller.commands.mirror_commands import (
    MirrorReply,
    SourceTopic,
    SyncMirrorTopics,
)
from metadata.controller.commands.topic_commands import (
    ConfigEntry,
    CreatePartitions,
    CreateTopics,
    NewPartitions,
    NewTopic,
)
from metadata.controller.decision import Decision, DecisionSteps, View, shorten_message
from metadata.controller.mirrors.topic_states import follow, prepared, raised_floor, refusal
from metadata.controller.settings.configs import alter_configs
from metadata.controller.topics.origins import default_factor
from metadata.controller.topics.topics import Topics
from metadata.durability import MIN_ISR
from metadata.image import INTERNAL_TOPICS, MetadataImage
from metadata.machines import count_machines
from metadata.records import ConfigResourceType, MetadataRecord, MirrorRecord, TopicRecord

_Records = Sequence[MetadataRecord]


def sync_topics(
    view: View, command: SyncMirrorTopics, topics: Topics, now: float, now_ms: int
) -> DecisionSteps[MirrorReply]:
    """Decide each topic in steps of its own."""
    problems = []
    for source in command.topics:
        sync = _TopicSync(view, command.mirror, source, topics, now, now_ms)
        try:
            yield from sync.run()
        except KafkaError as error:
            problems.append(MirrorProblem(ProblemKind.REFUSED, shorten_message(error), source.name))
        view = sync.view
    return Decision((), MirrorReply(view.image.offset, tuple(problems)))


def follows(image: MetadataImage, mirror: str, source: SourceTopic) -> bool:
    """Whether this cluster's topic is the mirror's running copy of `source`."""
    topic = image.topics.get(source.name)
    state = None if topic is None else topic.mirrored
    wanted = mirror, MirrorState.MIRRORING, source.topic_id
    return state is not None and (state.mirror, state.state, state.source_topic_id) == wanted


class _TopicSync:
    """The steps for one topic. `view` is always the latest view."""

    def __init__(
        self, view: View, mirror: str, source: SourceTopic, topics: Topics, now: float, now_ms: int
    ) -> None:
        self.view = view
        self._name = mirror
        self._source = source
        self._topics = topics
        self._now = now
        self._now_ms = now_ms

    def run(self) -> Generator[_Records, View]:
        """Raises KafkaError."""
        source = self._source
        image = self.view.image
        self._check_running()
        topic = image.topics.get(source.name)
        if topic is None:
            yield from self._create()
            return
        if topic.topic_id == source.empty_topic_id and topic.mirrored is None:
            state = prepared(topic.topic_id, self._name, source, self._now_ms)
            self.view = yield follow(image, topic, state, source, self._now_ms)
        if source.partitions > len(topic.partitions):
            growth = CreatePartitions((NewPartitions(source.name, source.partitions),))
            steps = self._topics.create_partitions(self.view, growth, self._now, for_mirror=True)
            _check((yield from self._take(steps, self._if_following)).topics[0].error_message)
        if source.configs:
            ops = tuple(
                ConfigAlteration(name, AlterConfigOp.DELETE if value is None else AlterConfigOp.SET, value)
                for name, value in source.configs.items()
            )
            change = IncrementalAlterConfigs(
                (AlterConfigsResource(ConfigResourceType.TOPIC, source.name, ops),)
            )
            reply = yield from self._take(alter_configs(self.view, change), self._if_following)
            _check(reply.resources[0].error_message)

    def _create(self) -> Generator[_Records, View]:
        source = self._source
        floor = raised_floor(self.view.image, source.leader_epoch)
        if floor.leader_epoch > self.view.image.leader_epoch_floor:
            self.view = yield [floor]
        usual_factor = default_factor(self.view)
        named_factor = self._check_running().settings.replication_factor
        possible_factor = min(source.replication_factor, count_machines(self.view.brokers_for_new_replicas()))
        factor = named_factor or max(possible_factor, usual_factor)
        configs = [ConfigEntry(name, value) for name, value in source.configs.items() if value is not None]
        min_isr = min(source.min_isr, factor)
        if min_isr > self.view.rules_with({}).min_isr:
            configs.append(ConfigEntry(MIN_ISR, str(min_isr)))
        # With -1, the topic gets the default factor, and the autopilot raises it as brokers join.
        asked = factor if named_factor or factor > usual_factor else -1
        creation = CreateTopics((NewTopic(source.name, source.partitions, asked, configs=tuple(configs)),))
        reply = yield from self._take(self._topics.create(self.view, creation, self._now), self._as_mirrored)
        _check(reply.topics[0].error_message)

    def _take[R](
        self, steps: DecisionSteps[R], amend: Callable[[_Records], _Records]
    ) -> Generator[_Records, View, R]:
        """Take the steps of another command. A promotion may come in between, so `amend` checks each step."""
        with closing(steps):
            step = advance(steps)
            while not isinstance(step, Done):
                self.view = yield amend(step)
                step = advance(steps, self.view)
        decision = step.result
        self.view = yield amend(decision.records)
        return decision.reply

    def _as_mirrored(self, records: _Records) -> _Records:
        """Mark a new topic in the step that creates it, so that no producer comes first."""
        self._check_running()
        ids = (record.topic_id for record in records if isinstance(record, TopicRecord))
        states = (prepared(topic_id, self._name, self._source, self._now_ms) for topic_id in ids)
        epochs = 0, self.view.image.leader_epoch_floor
        return [
            *records,
            *(replace(state, state=MirrorState.MIRRORING, source_epochs=epochs) for state in states),
        ]

    def _if_following(self, records: _Records) -> _Records:
        if not follows(self.view.image, self._name, self._source):
            raise refusal("the topic does not follow the source")
        return records

    def _check_running(self) -> MirrorRecord:
        mirror = self.view.image.mirrors.get(self._name)
        if mirror is None or not mirror.is_running or self._source.name in INTERNAL_TOPICS:
            raise refusal("the mirror does not copy the topic")
        return mirror


def _check(error_message: str | None) -> None:
    if error_message is not None:
        raise refusal(error_message)
