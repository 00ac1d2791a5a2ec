"""Shows a cluster: brokers, controllers, under-replicated partitions, and the diagnosis last."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from rich.text import Text

from cli.cluster.diagnosis import Health, broker_state, diagnose, is_down, under_replicated
from cli.cluster.survey import Survey, Unknown, address_of, take_survey
from cli.output import counted
from cli.render import partition_table
from cli.session import run_session
from cli.tables import print_lines, table
from kraft.client.admin import Quorum


def show(bootstrap: str, timeout: float) -> int:
    """Survey the cluster and print the result; returns the exit status."""

    async def session() -> int:
        return print_survey(await take_survey(bootstrap, timeout))

    return run_session("describe the cluster", bootstrap, session)


def print_survey(survey: Survey) -> Health:
    """Print the tables and the diagnosis; returns the worst finding."""
    for section in _sections(survey):
        print_lines([*section, Text()])
    symptoms = diagnose(survey)
    print_lines(
        [Text.assemble(_label(each.health), ": ", each.text) for each in symptoms] or [_label(Health.HEALTHY)]
    )
    return max((each.health for each in symptoms), default=Health.HEALTHY)


def _label(health: Health) -> Text:
    colour = {Health.HEALTHY: "green", Health.DEGRADED: "yellow", Health.UNAVAILABLE: "red"}[health]
    return Text(health.name.lower(), f"bold {colour}")


def _sections(survey: Survey) -> Iterator[list[Text]]:
    yield [Text(f"cluster {survey.cluster_id or '?'}", "bold")]
    header = ("broker", "state", "address", "rack", "leads", "preferred", "replicas", "in sync", "behind")
    yield table(header, _broker_rows(survey))
    if not isinstance(survey.quorum, Unknown):
        yield table(("controller", "state", "epoch", "log end", "behind"), _controller_rows(survey.quorum))
    if not isinstance(survey.topics, Unknown):
        short = under_replicated(survey)
        counts = f"{counted(len(survey.topics), 'topic')}, {counted(len(survey.partitions()), 'partition')}"
        yield [Text(f"{counts}, {len(short)} under-replicated"), *(partition_table(short) if short else ())]


def _broker_rows(survey: Survey) -> Iterator[tuple[object, ...]]:
    partitions = [each for _, each in survey.partitions()]
    counters = (
        Counter(each.leader for each in partitions),
        Counter(each.replicas[0] for each in partitions),
        Counter(node_id for each in partitions for node_id in each.replicas),
        Counter(node_id for each in partitions for node_id in each.isr),
    )
    lags = {} if isinstance(survey.quorum, Unknown) else _lags(survey.quorum)
    for broker in survey.brokers:
        state = broker_state(survey, broker)
        yield (
            broker.node_id,
            Text(state, "" if state == "up" else "bold red"),
            address_of(broker.host, broker.port),
            broker.rack or None,
            *(None if isinstance(survey.topics, Unknown) else each[broker.node_id] for each in counters),
            lags.get(broker.node_id) if state == "up" else None,
        )


def _controller_rows(quorum: Quorum) -> Iterator[tuple[object, ...]]:
    lags = _lags(quorum)
    for voter in sorted(quorum.voters, key=lambda each: each.node_id):
        if voter.node_id == quorum.leader_id:
            yield voter.node_id, Text("active", "bold green"), quorum.epoch, voter.log_end_offset, 0
        elif is_down(quorum, voter):
            yield voter.node_id, Text("down", "bold red"), None, None, None
        else:
            yield voter.node_id, "voter", None, voter.log_end_offset, lags.get(voter.node_id)


def _lags(quorum: Quorum) -> dict[int, int]:
    """Committed entries of the metadata log that each node lacks, where that is known."""
    return {
        each.node_id: max(0, quorum.high_watermark - each.log_end_offset)
        for each in (*quorum.voters, *quorum.observers)
        if each.log_end_offset >= 0
    }
