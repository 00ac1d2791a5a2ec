"""A reversal hands the ACLs, quotas, configs and schemas over to the active site."""

import pytest

from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl
from kraft.admin.operations.mirrors.handover import lost_rights
from kraft.admin.operations.mirrors.reversal import Reversal
from kraft.admin.operations.target import Target
from tests.mirrors.sides import MIRROR, running_side
from tests.waiting import PATIENCE, equal_to, until

ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


async def access_of(site):
    return await site.json("acls list"), await site.json("quotas list")


@pytest.mark.cluster
async def test_a_revoked_right_does_not_return_with_a_switch(tmp_path):
    schema = tmp_path / "order.avsc"
    schema.write_text('"string"')
    async with (
        running_side(tmp_path / "a", settings=ACLS) as a,
        running_side(tmp_path / "b", settings=ACLS) as b,
    ):
        await a.kraft("topics create orders retired -p 1")
        await a.append("orders", b"a")
        await a.append("retired", b"old")
        await a.kraft(f"schemas register dropped {schema}")
        # A person has made this ACL at both sites.
        await b.kraft("acls create --principal early --operation read --topic orders")
        for user in ("early", "late", "kept"):
            await a.kraft(f"acls create --principal {user} --operation read --topic orders")
            await a.kraft(f"quotas set --user {user} producer_byte_rate=1MiB")
        await a.kraft("acls create --principal admin --operation alter --cluster")
        await b.mirror(a, acls=True, quotas=True, schemas=True)
        await b.has("orders", {0: b"a"})
        await until(lambda: access_of(b), equal_to(await access_of(a)))

        await b.kraft(f"mirrors promote {MIRROR} --execute --wait {PATIENCE:g}s")
        await b.kraft("schemas delete dropped --permanent --execute --yes")
        await a.kraft("groups reset alone --topic orders --to end --execute")
        await a.kraft(f"schemas register stray {schema}")
        await b.kraft("topics delete retired --execute")
        for user in ("early", "admin"):
            await b.kraft(f"acls delete --principal {user} --execute")
        await b.kraft("quotas delete --user early producer_byte_rate")
        await b.kraft("quotas set --user kept producer_byte_rate=50MiB")
        reverse = f"mirrors reverse {MIRROR} --timeout {PATIENCE} --to"
        preview = await b.kraft(f"{reverse} {a.bootstrap}")
        assert "delete ACL User:early allow read on topic orders" in preview.rows
        assert "delete quota user=early producer_byte_rate" in preview.rows
        assert "change quota user=kept producer_byte_rate from 1048576 to 52428800" in preview.rows
        for warning in (
            "User:admin loses ALTER",
            "has the topic retired",
            "has the group alone",
            "stray version 1",
        ):
            assert warning in preview.stderr
        assert "would delete version 1 of dropped" in preview.stdout
        assert "early" in str(await access_of(a))

        await b.kraft(f"{reverse} {a.bootstrap} --execute")
        assert await access_of(a) == await access_of(b)
        await b.kraft("acls delete --principal late --execute")
        await b.kraft("quotas set --user late producer_byte_rate=2MiB")
        wanted = await access_of(b)
        assert "early" not in str(wanted)
        await until(lambda: access_of(a), equal_to(wanted))

        await a.kraft(f"{reverse} {b.bootstrap} --execute")
        assert await access_of(a) == await access_of(b) == wanted
        assert await a.values("retired") == {0: b"old"}
        assert (await b.kraft("schemas list -o name")).rows == ["stray"]


@pytest.mark.cluster
async def test_the_old_site_copies_no_acl_from_a_standby_that_still_follows_it(tmp_path):
    async with (
        running_side(tmp_path / "a", settings=ACLS) as a,
        running_side(tmp_path / "b", settings=ACLS) as b,
        Target(a.bootstrap, timeout=PATIENCE) as old,
        Target(b.bootstrap, timeout=PATIENCE) as new,
    ):
        await a.kraft("acls create --principal revoked --operation read --topic orders")
        await b.mirror(a, acls=True)
        at_source = await access_of(a)
        await until(lambda: access_of(b), lambda seen: seen == at_source)
        reversal = Reversal(new, old, MIRROR)
        plan = await reversal.plan()
        await b.kraft(f"mirrors pause {MIRROR}")  # holds the standby behind
        await a.kraft("acls delete --principal revoked --execute")
        await reversal.attach(plan)
        await a.refresh()
        assert "revoked" not in str(await access_of(a))


@pytest.mark.cluster
async def test_a_reversal_fails_while_the_old_site_keeps_other_acls_or_quotas(tmp_path, monkeypatch):
    async with (
        running_side(tmp_path / "a", settings=ACLS) as a,
        running_side(tmp_path / "b", settings=ACLS) as b,
    ):
        await a.kraft("topics create orders -p 1")
        await a.append("orders", b"a")
        await b.mirror(a, acls=True, quotas=True)
        await b.has("orders", {0: b"a"})
        reverse = f"mirrors reverse {MIRROR} --to {a.bootstrap} --execute --wait {PATIENCE:g}s"
        await b.kraft(reverse)
        await a.kraft(f"mirrors pause {MIRROR}")
        await b.kraft("acls create --principal late --operation read --topic orders")
        await b.kraft("quotas set --user late producer_byte_rate=1MiB")
        with monkeypatch.context() as patch:
            patch.setattr("kraft.admin.operations.mirrors.reversal.HANDOVER_WAIT", 0.1)
            assert "still have 2 differences" in (await b.kraft(reverse, status=1)).stderr
        await a.kraft(f"mirrors resume {MIRROR}")
        await b.kraft(reverse)
        assert await access_of(a) == await access_of(b)


def on_cluster(principal, permission="allow"):
    return Acl(principal, "cluster", CLUSTER_NAME, "literal", permission, "alter", "*")


ADMIN = on_cluster("User:admin")
READER = Acl("User:mirror", "topic", "ord", "prefixed", "allow", "read", "*")


@pytest.mark.parametrize(
    ("before", "after", "settings", "expected"),
    [
        ([ADMIN, READER], [ADMIN, READER], {}, []),
        ([ADMIN], [], {}, ["User:admin loses ALTER on the cluster"]),
        ([ADMIN], [], {"super.users": "User:admin"}, []),
        ([ADMIN], [on_cluster("User:*")], {}, []),
        ([ADMIN], [ADMIN, on_cluster("User:*", "deny")], {}, ["User:admin loses ALTER on the cluster"]),
        ([READER], [], {}, ["the mirror's login User:mirror loses READ on orders"]),
        (
            [],
            [ADMIN],
            {"allow.everyone.if.no.acl.found": "true", "super.users": "User:mirror"},
            ["User:* loses ALTER on the cluster"],
        ),
    ],
)
def test_a_lockout_is_foreseen(before, after, settings, expected):
    assert list(lost_rights(before, after, settings, "mirror", ["orders", "other"])) == expected
