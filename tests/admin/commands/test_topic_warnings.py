"""Changes of topics say what they would cost, and what they have left undone."""

import pytest

from cli.embedded import run
from tests.admin.frame.screen import seated


def test_a_stricter_retention_counts_the_records_that_it_deletes(cli, name) -> None:
    cli("topics create -p 1 -c retention.ms=-1", name)
    cli("produce -k a --timestamp '9d ago'", name, "old")
    cli("produce -k a --timestamp '2d ago'", name, "middle", "middle")
    cli("produce -k a", name, "new")
    for change, warning in (
        ("-c retention.ms=1d", f"deletes about 3 of at most 4 records of {name}, but only in whole segments"),
        ("-c retention.ms=1d -c segment.ms=1h", "can stay for another 1d1h"),
        ("--unset retention.ms", "deletes about 1 of at most 4 records"),
        (
            "-c retention.bytes=0",
            f"deletes about 4 of at most 4 records of {name}, at the brokers' next check",
        ),
        ("-c cleanup.policy=compact", "keeps only the newest record of each key"),
        ("-c retention.ms=7ms", "deletes about 4 of at most 4 records"),
    ):
        assert warning in cli(f"topics alter --dry-run {change}", name).stderr
    lacks_unit = "retention.ms=7 means 7ms. Add the unit that you mean: ms, s, min, h or d"
    assert lacks_unit in cli("topics alter -c retention.ms=7", name, status=2).stderr
    file = f"topics: {{{name}: {{configs: {{retention.ms: 7}}}}}}"
    assert lacks_unit in cli("apply - --execute", input=file, status=2).stderr
    for words in (["topics", "alter", name, "-c"], ["configs", "set", "--topic", name]):
        assert run([*words, "retention.ms=1d"], seated("n\n")) == 7
    assert cli.json("topics describe", name)["configs"] == {"retention.ms": "-1"}
    harmless = seated()
    assert run(["topics", "alter", name, "-c", "retention.ms=30d"], harmless) == 0
    assert harmless.err.getvalue() == ""


def test_an_existing_topic_is_compared_with_the_request(cli, name) -> None:
    cli("topics create -p 2 -r 1 -c retention.ms=1d", name)
    assert cli("topics create --if-not-exists -p 2 -c retention.ms=24h", name).stderr == ""
    assert cli("topics create --if-not-exists -p 3 -r 1 -c retention.ms=1h", name).stderr.splitlines() == [
        f"warning: {name} keeps partitions 2 instead of 3",
        f"warning: {name} keeps retention.ms 86400000 instead of 1h",
    ]
    assert "less safe" in cli("topics create --if-not-exists -c retention.ms=2d", name, status=1).stderr


@pytest.mark.cluster
async def test_the_counts_of_a_new_topic_need_no_describe_configs(offline_cli, secured, name) -> None:
    await secured.add_user(name)
    grant = f"acls create --principal {name} --topic {name}* --operation"
    await offline_cli.run(f"{grant} create", *secured.flags("admin"))
    blind = await offline_cli.run_json(f"topics create {name}-a -p 2", *secured.flags(name))
    await offline_cli.run(f"{grant} describe", *secured.flags("admin"))
    seeing = await offline_cli.run_json(f"topics create {name}-b -p 2", *secured.flags(name))
    assert [(each["partitions"], each["replication_factor"]) for each in (blind, seeing)] == [
        (2, None),
        (2, 1),
    ]
