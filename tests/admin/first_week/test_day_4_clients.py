"""Thursday: trouble with clients, and a new team."""

import pytest

from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.quotas import QuotaHolder, list_quotas
from kraft.admin.operations.access.users import list_credentials
from kraft.admin.operations.groups.listing import describe_group
from tests.admin.commands.clients.scenes import join_classic, open_transaction
from tests.admin.records.stored import has_records, transactions_ended

pytestmark = pytest.mark.long


async def test_19_find_the_dead_consumer_behind_a_lag_and_remove_it(newcomer, target, orders, billing):
    await join_classic(target, billing, orders)
    described = await newcomer.types("consumer groups > each partition", f"groups describe {billing}")
    assert "lag 40" in described.rows
    assert "worker-1" in described.stdout
    await newcomer.types("members > dead", f"groups remove-member {billing} worker-1")
    assert not (await describe_group(target, billing)).members


async def test_20_skip_a_message_that_crashes_its_consumer(newcomer, target, orders, billing):
    await newcomer.types(
        "reset offsets > skip", f"groups reset {billing} --topic {orders}:1 --shift-by 1 --execute"
    )
    assert [each.committed for each in (await describe_group(target, billing)).offsets] == [10, 11]


async def test_21_rewind_a_group_to_the_time_of_a_bad_release(newcomer, target, billing):
    trail = "reset offsets > again"
    line = f"groups reset {billing} --to 2025-01-01T12:05Z"
    assert "15 offsets to read again" in (await newcomer.types(trail, line)).stdout
    assert (await describe_group(target, billing)).lag == 40
    await newcomer.types(trail, f"{line} --execute")
    assert [each.committed for each in (await describe_group(target, billing)).offsets] == [3, 2]


async def test_22_abort_the_transaction_that_blocks_consumers(newcomer, target, orders):
    await (await open_transaction(target, f"{orders}-checkout", orders)).close()
    listed = await newcomer.types("transactions > list", "transactions list --open")
    (culprit,) = (row.split()[0] for row in listed.rows if row.endswith(f"{orders}:0"))
    await newcomer.types("abort > abort", f"transactions abort {culprit} --execute")
    await transactions_ended(target, orders)
    assert await has_records(target, orders, 60)


async def test_23_give_a_greedy_client_a_quota(newcomer, target, name):
    limited = await newcomer.types(
        "limit > limit the rates", f"quotas set --client-id {name} consumer_byte_rate=1MiB"
    )
    assert "older brokers" not in limited.stderr
    (quotas,) = await list_quotas(target, QuotaHolder(client_id=name))
    assert quotas.limits == {"consumer_byte_rate": 2**20}
    await newcomer.types("limit > remove", f"quotas delete --client-id {name}")
    assert not await list_quotas(target, QuotaHolder(client_id=name))


async def test_24_give_a_team_a_login_and_the_right_to_read(newcomer, target, name, kind):
    await newcomer.types("passwords > create", f"users set {name}", input="s3cret\n")
    assert name in [each.user for each in await list_credentials(target)]
    grant = (
        "grant > allow",
        f"acls create --principal {name} --operation consumer --topic {name} --group {name}",
    )
    if kind == "kraft":
        assert "every client may do everything" in (await newcomer.types(*grant, status=6)).stderr
    else:
        await newcomer.types(*grant)
        acls = await list_acls(target, AclSelection([name]))
        granted = [f"{acl.operation} {acl.resource_type}" for acl in acls if acl.resource_name == name]
        assert granted == ["read group", "describe topic", "read topic"]
