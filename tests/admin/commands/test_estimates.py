"""Counts and sizes of topics that are only bounds look like bounds."""

from msgspec.structs import replace

from cli.commands.topics.topic_views import topic_page, topic_table
from cli.terminal.tables import render
from kraft.admin.operations.topics import sizes
from kraft.admin.operations.topics.listing import TopicDetail, TopicMeasures, topic_list
from kraft.admin.operations.topics.lookup import COPY_JOURNAL
from tests.admin.cluster.states import orders
from tests.admin.commands.clients.scenes import open_transaction
from tests.waiting import eventually, until


def test_the_count_of_a_compacted_topic_is_an_upper_bound(cli, name):
    for policy in ("compact", "delete"):
        cli(f"topics create {name}-{policy} -p 1 -r 1 -c cleanup.policy={policy}")
        cli(f"produce {name}-{policy} --key k v")
    compacted, plain = (row.split() for row in cli(f"topics list {name}-* -o table").rows[1:])
    assert [(each[3], each[-1]) for each in (compacted, plain)] == [("<=1", "compact"), ("<=1", "delete")]
    assert ", at most 1 record, " in cli(f"topics describe {name}-compact -o table").stdout
    assert "to delete at most 1 record of" in cli(f"topics truncate {name}-delete").stderr


async def test_only_the_count_of_an_empty_topic_is_exact(cli, target, name):
    async def is_marked_at(records: int) -> bool:
        async def summary() -> dict | None:
            found = (await cli.run_json("topics describe", name))["summary"]
            return found if found["records"] == records else None

        return (await until(summary))["records_at_most"]

    await cli.run("topics create -p 1 -r 1", name)
    assert not await is_marked_at(0)
    assert " 1 replica, 0 records, " in (await cli.run("topics describe -o table", name)).stdout
    producer = await open_transaction(target, name, name)
    try:
        await producer.commit()
    finally:
        await producer.close()
    assert await is_marked_at(2), "one record and its marker"
    assert (await cli.run("topics list -o table", name)).rows[1].split()[3] == "<=2"
    assert (await cli.run("topics truncate", name)).rows[1].split()[-2:] == ["<=2", "0"]
    assert "(at most 2 records)" in (await cli.run("topics delete --dry-run", name)).stdout


def test_the_size_of_a_tiered_topic_is_a_lower_bound(cli, name, monkeypatch):
    # No test cluster has remote storage, so another boolean key stands for `remote.storage.enable`.
    monkeypatch.setattr(sizes, "_TIERED", "unclean.leader.election.enable")
    cli("topics create -p 1 -r 1 -c unclean.leader.election.enable=true", name)
    # Apache Kafka names a topic in its metadata before it has created the log.
    eventually(lambda: cli.json("topics describe", name)["partitions"][0]["size"] is not None)
    for command, size in (("list", " >=0 B "), ("describe", " at least 0 B ")):
        shown = cli(f"topics {command} -o table", name)
        assert size in shown.stdout
        assert ("remote segments" in shown.stderr, "remote segments" in shown.stdout) == (True, False)
    cli("topics delete", name)


def test_an_unknown_number_is_no_bound():
    storage = {"orders": sizes.TopicStorage(b"", "compact", is_tiered=True)}
    (summary,) = topic_list(orders(), TopicMeasures(storage=storage)).topics
    text = render([topic_table([summary]), *topic_page(TopicDetail(summary, (), {}, ()))], styled=False)
    assert not {"<", ">"} & set(text)
    assert "an unknown number of records" in text


def test_the_journal_of_copies_is_an_internal_topic():
    (summary,) = topic_list([replace(orders()[0], name=COPY_JOURNAL)], TopicMeasures()).topics
    assert summary.internal
