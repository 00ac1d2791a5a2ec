"""Commands and `kraft top` against a secured kraft-node, as its administrator and with few permissions."""

import pytest

from tests.admin.commands.access.test_secured_clusters import administer
from tests.admin.top.seat import top

pytestmark = pytest.mark.cluster


def test_an_administrator_sees_everything(offline_cli, secured, name) -> None:
    flags = secured.flags("admin")
    administer(offline_cli, name, flags)
    for command in ("cluster", "topics list", "groups list", "transactions list", "doctor --observe 0s"):
        assert "you lack" not in offline_cli(command, *flags, status=None).stderr
    assert offline_cli("cluster", *flags).rows[-1] == "healthy"


def test_a_denial_names_the_permission_and_its_grant(offline_cli, secured, name) -> None:
    offline_cli("topics create", name, *secured.flags("admin"))
    offline_cli("produce", name, *secured.flags("writer"), input="first\n")
    offline_cli(f"groups reset {name} --topic {name} --to end --execute", *secured.flags("reader"))
    for user, command, lack, grant in (
        ("reader", f"produce {name}", "WRITE on the topic", "write --topic"),
        ("writer", f"consume {name} --from beginning --exit", "READ on the topic", "read --topic"),
        ("writer", f"groups describe {name}", "DESCRIBE on the group", "describe --group"),
        ("reader", f"groups delete {name}", "DELETE on the group", "delete --group"),
        ("reader", f"topics create {name}x", "CREATE on the topic", "create --topic"),
        ("reader", f"topics delete {name}", "DELETE on the topic", "delete --topic"),
        (
            "reader",
            f"configs get --topic {name}",
            "DESCRIBE_CONFIGS on the topic",
            "describe-configs --topic",
        ),
        (
            "reader",
            "transactions describe t",
            "DESCRIBE on the transactional id",
            "describe --transactional-id",
        ),
        (
            "reader",
            "quotas set --user u producer_byte_rate=1",
            "ALTER_CONFIGS on the cluster",
            "alter-configs --cluster",
        ),
        ("reader", "users list", "DESCRIBE on the cluster", "describe --cluster"),
        ("reader", "quorum", "DESCRIBE on the cluster", "describe --cluster"),
    ):
        status = 1 if command.startswith("topics") else 5
        (line,) = offline_cli(
            command, *secured.flags(user), input="value\n", status=status
        ).stderr.splitlines()
        assert f"you lack {lack}" in line
        assert f"kraft acls create --principal USER --operation {grant}" in line


async def test_a_user_without_permissions_is_told_that_parts_are_hidden(offline_cli, secured, name) -> None:
    await secured.add_user(name)
    await offline_cli.run("context add guest --use", *secured.flags(name))
    for command, hidden, status in (
        ("topics list", "topics", 0),
        ("groups list", "groups", 0),
        ("transactions list", "transactional ids", 0),
        ("transactions hanging", "topics", 4),
        ("configs diff --every topic", "topics", 0),
        ("elect", "topics", 0),
        ("doctor --strict --observe 0s", "groups", 3),
    ):
        assert (
            f"{hidden} on which you lack DESCRIBE" in (await offline_cli.run(command, status=status)).stderr
        )
    overview = await offline_cli.run("cluster")
    assert overview.rows[-1] == "healthy in the visible part"
    assert "the controllers are not checked" in overview.stderr
    async with top("guest", size=(120, 30)) as seat:
        await seat.sees("healthy in the visible part", "you lack DESCRIBE on the cluster")
        await seat.press("2")
        await seat.sees("topics on which you lack DESCRIBE")
        await seat.press("3")
        await seat.sees("groups on which you lack DESCRIBE")
        await seat.press("6")
        await seat.sees("incomplete: ")
