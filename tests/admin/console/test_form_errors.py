"""A refused form names the field and what the field takes, and accepts what the console itself shows."""

import pytest

from kraft.admin.operations.access.quotas import QuotaHolder, parse_quotas


@pytest.mark.parametrize(
    ("path", "body", "reason"),
    [
        ("users", {"user": "", "password": "p"}, "user takes text of 1 to"),
        ("users", {"user": "bob"}, "password takes text of 1 to"),
        ("topics", {"name": "orders", "partitions": "many"}, "partitions takes a whole number"),
        ("acls/create", {"permission": "maybe"}, "permission takes one of allow, deny"),
    ],
)
@pytest.mark.cluster
async def test_the_error_names_the_field(api, path, body, reason):
    error = await api.post(path, 400, **body)
    assert reason in error["reason"]
    assert "$." not in error["reason"]


def test_a_quota_is_read_as_it_is_shown():
    shown = {
        "request_percentage": "50 %",
        "producer_byte_rate": "10 MiB/s",
        "controller_mutation_rate": "5/s",
    }
    assert list(parse_quotas(QuotaHolder(user="bob"), shown).limits.values()) == [50, 10 * 2**20, 5]
