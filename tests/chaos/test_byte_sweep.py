"""No flipped bit, pair of damages or group of side files costs a record, or keeps a replica out of sync."""

import gc
import os
import random
from collections import Counter
from collections.abc import Callable
from functools import partial

import pytest

from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.damage.sweep import Flip, Group, Pair, Role, Situation, StoppedReplica
from logstore.disk.files import LOG
from logstore.recovery import checkpoint
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster

EQUAL = "EQUAL"
WITH_EACH_BYTE = {
    "stopped leader": Situation(Role.LAST_LEADER, is_clean=True, min_isr=1),
    "killed leader": Situation(Role.LAST_LEADER, is_clean=False),
    "killed leader with a checkpoint": Situation(Role.LAST_LEADER, False, min_isr=1, has_checkpoint=True),
}
WITH_OFFSETS_AND_EPOCHS = {
    "killed only in-sync replica": Situation(Role.LAST_LEADER, is_clean=False, min_isr=1),
    "killed outdated replica": Situation(Role.OUTDATED, is_clean=False),
    "killed and restarted replica": Situation(Role.RESTARTED, is_clean=False, cleanup_policy="compact"),
    "killed follower": Situation(Role.FOLLOWER, is_clean=False),
    "stopped follower": Situation(Role.FOLLOWER, is_clean=True),
    "killed compacted leader": Situation(Role.LAST_LEADER, False, min_isr=1, cleanup_policy="compact"),
    "killed compacted leader of stopped followers": Situation(
        Role.LAST_LEADER, False, min_isr=1, cleanup_policy="compact", others_stop_cleanly=True
    ),
    "killed compacted replica": Situation(Role.OUTDATED, is_clean=False, cleanup_policy="compact"),
}
SITUATIONS = WITH_EACH_BYTE | WITH_OFFSETS_AND_EPOCHS
WITH_PAIRS = {
    "stop": Situation(Role.LAST_LEADER, is_clean=True, others_return=False),
    "kill": Situation(Role.LAST_LEADER, is_clean=False, others_return=False),
}
PAIRS_IN_CI = 150
GROUPS_IN_CI = 20


def outcome_in_a_fork(trial: Callable[[], None]) -> str:
    reader, writer = os.pipe()
    if not (child := os.fork()):
        try:
            trial()
            os.write(writer, EQUAL.encode())
        except Exception as error:  # noqa: BLE001 - any error is the trial's result
            os.write(writer, repr(error).encode())
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader) as pipe:
        outcome = pipe.read()
    os.waitpid(child, 0)
    return outcome


def sweep(name: str, choose: Callable[[list[Flip]], list[Flip]]) -> dict[Flip, str]:
    gc.disable()  # a collection would copy all pages of each fork
    if SITUATIONS[name].has_checkpoint:
        vars(checkpoint)["BATCHES_PER_CHECKPOINT"] = 3  # only in this child process
    with longer_pauses(), shared_images():
        cluster = StoppedReplica(SITUATIONS[name])
        flips = [flip for flip in cluster.flips() if flip.is_plausible or name in WITH_EACH_BYTE]
        return {flip: outcome_in_a_fork(partial(cluster.try_flip, flip)) for flip in choose(flips)}


def sweep_pairs(name: str, count: int | None = None) -> dict[Pair, str]:
    gc.disable()
    with longer_pauses(), shared_images():
        cluster = StoppedReplica(WITH_PAIRS[name])
        pairs = list(cluster.pairs())
        chosen = pairs if count is None else random.Random(0).sample(pairs, count)
        return {pair: outcome_in_a_fork(partial(cluster.try_pair, pair)) for pair in chosen}


def sweep_groups(name: str, count: int | None = None) -> dict[Group, str]:
    gc.disable()
    with longer_pauses(), shared_images():
        cluster = StoppedReplica(WITH_PAIRS[name])
        groups = list(cluster.groups())
        chosen = groups if count is None else random.Random(0).sample(groups, count)
        return {group: outcome_in_a_fork(partial(cluster.try_group, group)) for group in chosen}


def check(outcomes: dict[Flip, str] | dict[Pair, str] | dict[Group, str]) -> None:
    print(len(outcomes), "trials:", dict(Counter(outcomes.values())))
    failed = [f"{flip}: {outcome}" for flip, outcome in outcomes.items() if outcome != EQUAL]
    assert outcomes
    assert not failed, "\n".join(failed)


def a_slice(flips: list[Flip]) -> list[Flip]:
    """Some offsets and epochs of the last two batches, which decide elections, and a few other bytes."""
    in_batches = [flip for flip in flips if flip.is_plausible and flip.path.endswith(LOG)]
    return [flip for flip in in_batches[-15:] if flip.bit in (3, 7)] + flips[50::101]


@pytest.mark.parametrize("name", SITUATIONS)
def test_a_slice_of_the_sweep(name: str) -> None:
    check(in_a_child(sweep, name, a_slice))


@pytest.mark.histories
@pytest.mark.parametrize("name", SITUATIONS)
def test_the_whole_sweep(name: str) -> None:
    check(in_a_child(sweep, name, list))


@pytest.mark.parametrize("name", WITH_PAIRS)
def test_a_sample_of_the_pairs(name: str) -> None:
    check(in_a_child(sweep_pairs, name, PAIRS_IN_CI))


@pytest.mark.histories
@pytest.mark.parametrize("name", WITH_PAIRS)
def test_all_pairs(name: str) -> None:
    check(in_a_child(sweep_pairs, name))


@pytest.mark.parametrize("name", WITH_PAIRS)
def test_a_sample_of_the_groups(name: str) -> None:
    check(in_a_child(sweep_groups, name, GROUPS_IN_CI))


@pytest.mark.histories
@pytest.mark.parametrize("name", WITH_PAIRS)
def test_all_groups(name: str) -> None:
    check(in_a_child(sweep_groups, name))
