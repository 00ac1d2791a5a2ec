"""`kraft acls`."""

from __future__ import annotations

from tests.admin.commands.clients.scenes import fill_topic, open_transaction
from tests.admin.records.stored import has_records, transactions_ended
from tests.admin.support import only_apache, only_kraft
from tests.sdk.servers.apache import USER


@only_kraft
def test_a_cluster_without_an_authorizer_says_so(cli):
    for words in ("list", "create --principal a --cluster --operation all", "delete --principal a"):
        (line,) = cli(f"acls {words}", status=6).stderr.splitlines()
        assert "has no authorizer" in line


@only_apache
def test_a_denial_holds_until_its_deletion_is_executed(cli, name, login):
    cli("topics create", name)
    cli(f"acls create --principal {USER} --operation ALL --topic {name}*")
    cli(f"acls create --principal {USER} --operation describe --topic {name} --host 127.0.0.1 --deny")
    denial = f"User:{USER} deny describe topic {name} literal 127.0.0.1"
    wider = f"User:{USER} allow all topic {name}* prefixed *"
    assert cli("acls list --topic", name).rows[1:] == [denial, wider]
    assert cli("acls delete --topic", name).rows[1:] == [denial]
    cli("topics truncate", name, *login(), status=5)

    cli("acls delete --execute --topic", name)
    cli("topics describe", name, *login())
    assert cli("acls delete --execute --allow --topic", f"{name}*").rows[1:] == [wider, "deleted 1 ACL"]
    assert "no ACL matches" in cli("acls delete --topic", name, status=1).stderr
    cli("acls delete --execute", status=2)


@only_apache
def test_roles_are_granted_and_revoked_after_a_confirmation(protected_cli, name):
    resources = f"--topic {name} --group {name} --transactional-id {name}"
    for line in (f"acls create --operation producer,consumer {resources}", "acls delete --execute"):
        protected_cli(line, "--principal", name, status=7)
        acls = protected_cli.json(line, "--principal", name, "--confirm", "live")["acls"]
        assert [f"{acl['resource_type']} {acl['operation']}" for acl in acls] == [
            "group read",
            "topic create",
            "topic describe",
            "topic read",
            "topic write",
            "transactional-id describe",
            "transactional-id write",
        ]


@only_apache
def test_a_deletion_warns_that_it_lifts_a_denial(cli, name):
    cli(f"acls create --principal {name} --operation read --topic {name} --deny")
    assert "lifts 1 denial" in cli("acls delete --execute --principal", name).stderr


@only_apache
async def test_a_transaction_that_the_caller_may_not_see_does_not_hang(cli, target, name, login):
    await fill_topic(target, name)
    await cli.run("users set", name, input="s3cret")
    await cli.run("acls create --principal * --operation all --transactional-id *")
    try:
        await cli.run("acls create --operation all --transactional-id * --deny --principal", name)
        async with await open_transaction(target, name, name) as producer:
            abort = f"transactions abort --topic {name} --partition 0 --start-offset 10 --execute"
            refused = await cli.run(abort, *login(name, "s3cret"), status=None)
            await producer.commit()
        await transactions_ended(target, name)
        assert await has_records(target, name, 21)
        assert "may not describe all transactional ids" in refused.stderr
    finally:
        await cli.run("acls delete --execute --transactional-id * --principal * --principal", name)


def test_a_list_of_principals_is_refused_and_a_certificate_name_is_not(protected_cli):
    line = "acls create --deny --operation read,write --topic orders --principal"
    assert "Repeat --principal" in protected_cli(line, "eve,bob", status=2).stderr
    protected_cli(line, "CN=eve,OU=shop", status=7)
