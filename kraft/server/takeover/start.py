"""The steps of a takeover at a node's start, and of its dry run. All functions raise TakeoverError."""

import os
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from kraft.process.clock import SystemClock
from kraft.process.events import Events, configure_logging
from kraft.server.config import NodeConfig
from kraft.server.config.taken_over import is_taken_over
from kraft.server.data_directories import directories_of
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError
from kraft.server.takeover.building import Takeover, build, exclusively, finish_renames
from kraft.server.takeover.directories import explaining_failures, lock_out_kafka
from kraft.server.takeover.examination import Examination, does_kafka_run, examine, follow
from kraft.server.takeover.exchange import Exchange, voters_of
from kraft.server.takeover.expiry import CHECK_HOLDS_MS, Expiry, first_expiry
from kraft.server.takeover.model import TakeoverError
from kraft.server.takeover.offers import Offer
from kraft.server.takeover.planning import Plan, best_copy, check_voters, make_plan, needed_nodes
from kraft.server.takeover.space import Disk
from kraft.server.takeover.streams_groups import streams_groups
from kraft.server.takeover.way_back import guard
from kraft.system import loops

_LIVE_ATTEMPTS: Final = 10
_LIVE_PAUSE: Final = 2.0
"""Seconds in which Kafka creates the logs of a new topic."""


class DryRun(NamedTuple):
    """The takeover as far as one node can tell. `awaited` are the other nodes that must take part."""

    takeover: Takeover
    left_behind: Sequence[Path]
    awaited: frozenset[int]
    disks: Sequence[Disk]
    expiry: Expiry
    streams_groups: Sequence[str]
    is_live: bool


def take_over(config: NodeConfig, zookeeper: str) -> None:
    """Build the node's directories. `config` names Kafka's. Waits for the cluster's other nodes."""
    configure_logging(config.process.log_format, node_id=config.node_id)
    with explaining_failures():
        found = examine(config, zookeeper, is_dry_run=False)
        try:
            outcome = loops.run(Exchange(config, found.cluster_id, found.offer, found.without).run())
        except TlsError as error:
            raise TakeoverError(str(error)) from None
        takeover = follow(found, outcome if isinstance(outcome, Plan) else _plan(found, outcome))
        expiry = first_expiry(takeover, SystemClock().wall_ms())
        paths = [directory.path for directory in found.directories]
        with exclusively(paths):
            if any(is_taken_over(str(path)) for path in paths):
                raise TakeoverError(f"{paths[0]}: another process has just taken it over. Stop that node.")
            for path in paths:
                lock_out_kafka(path, create=True)
            build(takeover)
    events = Events("takeover")
    for phrase in takeover.plan.dropped:
        events.warning("takeover.dropped", what=phrase)
    for topic, count in expiry.deleted.items():
        events.warning("takeover.expired", topic=topic, records=count)
    for folder in _left_behind(found, takeover):
        events.info("takeover.left_behind", directory=str(folder))
    events.info(
        "takeover.done",
        topics=len(takeover.image.topics),
        logs=sum(len(directory.logs) for directory in takeover.directories),
        advice="Kafka's files stay until you run `kraft-node takeover release`.",
    )


def resume(directories: Sequence[str]) -> None:
    """Check directories of which at least one was taken over, and lock Kafka out of them."""
    paths = [Path(directory) for directory in directories if os.path.isdir(directory)]
    with explaining_failures():
        finish_renames(paths)
        for path in paths:
            guard(path)


def dry_run(config: NodeConfig, zookeeper: str) -> DryRun:
    """Plan the takeover from this node's copy of the metadata. Changes nothing, and asks no other node.

    A running Kafka changes its logs and its metadata between two reads: a new topic may lack its logs. So a
    failure beside Kafka counts only if it is the same after a pause.
    """
    try:
        NodeTls(config, warn=lambda _: None)
    except TlsError as error:
        raise TakeoverError(str(error)) from None
    with explaining_failures():
        is_live = does_kafka_run([Path(directory) for directory in directories_of(config)])
    former = None
    for _ in range(_LIVE_ATTEMPTS - 1 if is_live else 0):
        try:
            return _dry_run(config, zookeeper)
        except TakeoverError as error:
            if str(error) == former:
                raise
            former = str(error)
        time.sleep(_LIVE_PAUSE)
    return _dry_run(config, zookeeper)


@explaining_failures()
def _dry_run(config: NodeConfig, zookeeper: str) -> DryRun:
    found = examine(config, zookeeper, is_dry_run=True)
    copy = found.offer.copy
    voters = voters_of(config)
    if copy is None:
        raise TakeoverError("this node does not take part, and has no metadata. Check one of the others.")
    check_voters(copy, voters or copy.voters, found.without)
    takeover = follow(found, _plan(found, {config.node_id: found.offer}))
    awaited = needed_nodes(copy, voters) - {config.node_id, *found.without}
    logs = (log for directory in takeover.directories for log in directory.logs)
    return DryRun(
        takeover=takeover,
        left_behind=_left_behind(found, takeover),
        awaited=frozenset(awaited),
        disks=found.disks,
        expiry=first_expiry(takeover, SystemClock().wall_ms(), CHECK_HOLDS_MS),
        streams_groups=streams_groups(logs) if copy.metadata.allows_streams_groups else (),
        is_live=found.is_live,
    )


def _plan(found: Examination, offers: Mapping[int, Offer]) -> Plan:
    copy = best_copy(offers)
    assert copy is not None, "the planner has read its metadata log or ZooKeeper"
    return make_plan(copy.metadata, offers, found.config.static, uuid.uuid4())


def _left_behind(found: Examination, takeover: Takeover) -> list[Path]:
    taken = {log.folder for directory in takeover.directories for log in directory.logs}
    return [
        log.folder for directory in found.directories for log in directory.logs if log.folder not in taken
    ]
