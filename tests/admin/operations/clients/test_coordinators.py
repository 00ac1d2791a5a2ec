"""Requests to the coordinators of many groups."""

import pytest

from kafkawire.apis import ApiKey
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kraft.admin.operations.coordinators import MAX_IDS, CoordinatorQuery, Coordinators
from kraft.client.coordinators import CoordinatorType


@pytest.mark.long
async def test_ids_travel_in_bounded_batches_and_follow_their_coordinators(target, name):
    sizes = []

    def request(ids: list[str]) -> OffsetFetchRequest:
        sizes.append(len(ids))
        return OffsetFetchRequest(groups=list(map(OffsetFetchRequest.OffsetFetchRequestGroup, ids)))

    query = CoordinatorQuery(
        ApiKey.OFFSET_FETCH,
        request,
        OffsetFetchResponse,
        lambda got: [(each.group_id, each.error_code, None) for each in got.groups],
    )
    ids = [f"{name}-{number}" for number in range(MAX_IDS + 1)]
    for guess in (1, 2):  # at least one guess is wrong
        coordinators = Coordinators(target, CoordinatorType.GROUP, dict.fromkeys(ids, guess))
        results = await coordinators.ask(ids, query)
        assert (set(results.values), results.failures) == (set(ids), {})
    assert sizes[:2] == [MAX_IDS, 1]
