"""The marks of replayed dead letters, as an offset with metadata."""

import random

from hypothesis import given
from hypothesis import strategies as st

from kraft.sdk.flows.replay.marks import MAX_METADATA, ReplayMarks

SPANS = st.lists(st.builds(range, st.integers(0, 30), st.integers(0, 30)), max_size=5)


@given(SPANS, SPANS)
def test_a_commit_keeps_exactly_the_marked_offsets(earlier: list[range], later: list[range]) -> None:
    marks = ReplayMarks(earlier).with_spans(later)
    stored = ReplayMarks.of_commit(marks.first_unmarked, marks.metadata())
    assert {each for each in range(31) if each in stored} == {
        each for span in earlier + later for each in span
    }
    assert marks.first_unmarked not in stored


def test_metadata_does_not_count_beside_a_moved_offset() -> None:
    moved = ReplayMarks.of_commit(1, ReplayMarks([range(2), range(4, 5)]).metadata())
    assert [each for each in range(9) if each in moved] == [0]


def test_a_random_half_of_ten_thousand_dead_letters_fits() -> None:
    chosen = random.Random(1).sample(range(10_000), 5000)
    assert len(ReplayMarks(range(each, each + 1) for each in chosen).metadata()) <= MAX_METADATA
