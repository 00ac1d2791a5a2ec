"""Renews the side files of a segment that a verification has just found intact."""

import contextlib
from functools import partial

from kafkawire.steps import take_while
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.producers.replay import load_producers, replay_range
from logstore.segments.abort_check import AbortCheck
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.segment import Segment
from logstore.steps import LogSteps


def correct_aborts(content: LogContent, segment: Segment, check: AbortCheck) -> LogSteps[bool]:
    """Bring a segment's index of aborted transactions in line with its markers. Raises StorageError.

    Returns False if an earlier segment has changed meanwhile. The caller ends these steps if the log is
    truncated, or loses the segment.
    """
    replayed: list[AbortedTransaction] = []
    if check.may_lack_aborts:
        layout = (content.replacements, content.segments.first_offset)
        replay = _replayed_aborts(content, segment)
        done = yield from take_while(
            replay, lambda: (content.replacements, content.segments.first_offset) == layout
        )
        if done is None:
            return False
        replayed = done.result
    known = set(segment.aborted).difference(check.without_marker)
    markers = {aborted.last_offset for aborted in known}
    missing = [aborted for aborted in replayed if aborted.last_offset not in markers]
    if not missing and not check.without_marker:
        return True
    yield from content.until_idle()  # a roll may be writing the same file
    for aborted in check.without_marker:
        segment.aborted.remove(aborted)
    for aborted in missing:
        segment.aborted.include(aborted)
    content.rewrites += 1
    with contextlib.suppress(StorageFullError):  # the next verification finds the same
        segment.save_aborted()
    content.update_manifest()
    return True


def _replayed_aborts(content: LogContent, segment: Segment) -> LogSteps[list[AbortedTransaction]]:
    """The transactions that the segment's markers abort, up to the first hole since the last snapshot."""
    segments = tuple(content.segments.all)
    load = partial(load_producers, content.snapshots, segments, segment.base_offset)
    start, states = yield from segment.at_hand(load)
    found: list[AbortedTransaction] = []
    yield from replay_range(
        states=states,
        segments=segments,
        facts=content.facts,
        start=start,
        end=segment.next_offset,
        expiry=content.producer_expiry,
        on_abort=found.append,
    )
    return [aborted for aborted in found if aborted.last_offset >= segment.base_offset]
