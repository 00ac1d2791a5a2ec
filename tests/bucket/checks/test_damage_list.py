"""The list of known damage never loses a finding."""

from uuid import UUID

from hypothesis import given
from hypothesis import strategies as st

from metadata import bucket_damage
from metadata.bucket_damage import ALL_TOPICS, MAX_ENTRIES_PER_PARTITION, with_findings
from metadata.records import BucketDamage


def finding(partition, start, length=1):
    return BucketDamage(UUID(int=7), partition, start, start + length, "data/a", "is missing")


def places(entries):
    return {
        (entry.partition, offset)
        for entry in entries
        for offset in range(entry.start_offset, entry.end_offset)
    }


findings = st.lists(st.builds(finding, st.integers(0, 1), st.integers(0, 60), st.integers(0, 5)), max_size=12)


@given(findings, findings)
def test_the_list_covers_each_finding_within_its_limit(known, found):
    entries = with_findings(with_findings((), known), found)
    assert places(entries) >= places(known + found)
    assert len(entries) <= 2 * MAX_ENTRIES_PER_PARTITION
    assert with_findings(entries, ()) == entries


def test_findings_beyond_the_limit_cover_the_whole_bucket():
    entries = with_findings((), (finding(index, 0) for index in range(bucket_damage.MAX_ENTRIES + 1)))
    assert (len(entries), entries[0].topic_id) == (bucket_damage.MAX_ENTRIES + 1, ALL_TOPICS)
