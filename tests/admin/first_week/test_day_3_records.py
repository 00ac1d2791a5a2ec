"""Wednesday: developers ask about their messages."""

import json

import pytest

from tests.admin.records.stored import contents, fill, stored, transactions_ended

pytestmark = pytest.mark.long


async def test_13_send_a_test_message(newcomer, target, name):
    await fill(target, name)
    await newcomer.types("write records", f"produce {name} hello --key greeting --header from=me")
    ((record,),) = await stored(target, name)
    assert (record.key, record.value, list(record.headers)) == (b"greeting", b"hello", [("from", b"me")])


async def test_14_look_at_the_newest_messages(newcomer, orders):
    shown = await newcomer.types("tail", f"consume {orders} --last 3 --exit")
    assert [json.loads(row)["total"] for row in shown.rows] == [57, 58, 59]


async def test_15_find_the_orders_that_have_failed_since_a_time(newcomer, orders):
    shown = await newcomer.types(
        "search", f"consume {orders} --from 2025-01-01T12:10Z --field status=failed --exit"
    )
    assert [json.loads(row)["total"] for row in shown.rows] == [20, 40]


async def test_16_save_a_topic_in_a_file_and_restore_it(newcomer, target, orders, tmp_path):
    await fill(target, f"{orders}-restored", partitions=2)
    await newcomer.types("export", f"consume {orders} --file '{tmp_path}/saved.jsonl'")
    await newcomer.types("a file", f"produce {orders}-restored --file '{tmp_path}/saved.jsonl'")
    assert await contents(target, f"{orders}-restored") == await contents(target, orders)


async def test_17_send_failed_orders_through_again(newcomer, target, orders):
    await fill(target, f"{orders}-retries")
    line = f"replay {orders} --to {orders}-retries --field status=failed"
    assert "--execute" in (await newcomer.types("dead letters", line)).stderr
    await newcomer.types("dead letters", f"{line} --execute")
    (records,) = await stored(target, f"{orders}-retries")
    assert [each.key for each in records] == [b"order-0", b"order-20", b"order-40"]


async def test_18_clone_a_topic_for_an_experiment(newcomer, target, orders):
    await newcomer.types("copy topics", f"copy {orders} --as {orders}-trial --execute")
    await transactions_ended(target, f"{orders}-trial")
    assert await contents(target, f"{orders}-trial") == await contents(target, orders)
