"""`kraft acls`, on kraft-node and on Apache Kafka. Both allow everything that has no ACL."""

import contextlib

import pytest

from kraft.credentials.initial_users import initial_user, write_initial_users
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from tests.admin.commands.clients.scenes import fill_topic, open_transaction
from tests.admin.records.stored import has_records, transactions_ended
from tests.admin.support import only_kraft
from tests.forked_nodes import FORKS
from tests.sdk.servers.apache import BROKER_SETTINGS, KRAFT_AUTHORIZER, PASSWORD, USER
from tests.sdk.servers.entering import entered
from tests.waiting import PATIENCE


@contextlib.asynccontextmanager
async def node_with_acls(directory):
    """Yields the addresses of a super user's listener and of a listener with SCRAM."""
    plan = plan_cluster(1, 1, directory)
    scram = f"{HOST}:{reserve_port()}"
    write_initial_users(directory / plan.nodes[0].name, [initial_user(USER, PASSWORD, "SCRAM-SHA-512")])
    listeners = f"PLAINTEXT://{plan.bootstrap},SASL_PLAINTEXT://{scram}"
    settings = BROKER_SETTINGS | {
        "authorizer.class.name": KRAFT_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
        "allow.everyone.if.no.acl.found": "true",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    }

    def spawn(arguments, *others):
        return FORKS.spawn([*arguments, "--listeners", listeners], *others)

    async with LocalCluster(plan, settings, lambda _: ["kraft-node"], spawn=spawn) as cluster:
        await cluster.start(PATIENCE)
        yield plan.bootstrap, scram


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    with entered(node_with_acls(tmp_path_factory.mktemp("acls"))) as running:
        yield running


@pytest.fixture
def bootstrap(request, kind):
    return (
        request.getfixturevalue("addresses")[0]
        if kind == "kraft"
        else request.getfixturevalue("apache_bootstrap")
    )


@pytest.fixture
def login(request, kind):
    """Makes the flags of a login with SCRAM."""

    def flags(user=USER, password=PASSWORD):
        if kind == "kraft":
            address = request.getfixturevalue("addresses")[1]
        else:
            address = request.getfixturevalue("apache_kafka").addresses["SASL_PLAINTEXT"]
        mechanism = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=SCRAM-SHA-512"]
        return ["-b", address, *mechanism, f"-Xsasl.username={user}", f"-Xsasl.password={password}"]

    return flags


@pytest.mark.cluster
def test_a_cluster_without_an_authorizer_says_so(offline_cli, kraft_bootstrap):
    for words in ("list", "create --principal a --cluster --operation all", "delete --principal a"):
        failed = offline_cli(f"acls {words} --timeout {PATIENCE} -b {kraft_bootstrap}", status=6)
        (line,) = failed.stderr.splitlines()
        assert "has no authorizer" in line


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


def test_a_deletion_warns_that_it_lifts_a_denial(cli, name):
    cli(f"acls create --principal {name} --operation read --topic {name} --deny")
    assert "removes 1 denial" in cli("acls delete --execute --principal", name).stderr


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


def test_an_explanation_names_the_rule_that_the_broker_applies(cli, name, login):
    for topic in (f"{name}.eu", f"{name}.closed"):
        cli("topics create", topic)
    cli(f"acls create --principal {USER} --operation write --topic {name}.*")
    cli(f"acls create --principal * --operation write --topic {name}.closed --deny")
    cli(f"acls create --principal {USER} --operation all --topic {name}.eu --host 10.1.2.3 --deny")
    explain = (
        f"acls explain --principal {USER} --operation write,read --topic {name}.eu --topic {name}.closed"
    )
    assert [row.replace(name, "t").removeprefix(f"User:{USER} ") for row in cli(explain).rows[1:]] == [
        "read topic t.closed * denied no ACL allows the operation",
        "write topic t.closed * denied ACL: deny User:* write topic t.closed",
        "read topic t.eu * denied no ACL allows the operation",
        f"write topic t.eu * allowed ACL: allow User:{USER} write topic t.*",
        f"write topic t.eu 10.1.2.3 denied ACL: deny User:{USER} all topic t.eu from 10.1.2.3",
    ]
    cli(f"produce {name}.eu value", *login())
    cli(f"produce {name}.closed value", *login(), status=5)
    cli(f"acls explain --principal {USER} --operation write --topic {name}*", status=2)


def test_an_explanation_knows_super_users_or_says_that_they_are_hidden(cli, name, kind):
    explained = cli.json(
        f"acls explain --principal ANONYMOUS --principal bob --operation read --topic {name}"
    )
    if kind == "kraft":
        assert [each["reason"] for each in explained["actions"]] == [
            "the principal is in super.users",
            "the resource has no ACL, and allow.everyone.if.no.acl.found is true",
        ]
    assert len(explained["doubts"]) == (0 if kind == "kraft" else 2)


@only_kraft
def test_an_explanation_shows_networks_within_networks(cli, name):
    rule = f"--principal {USER} --operation write --topic {name}"
    cli(f"acls create {rule} --host 10.0.0.0/8 --host 10.0.0.9")
    cli(f"acls create {rule} --host 10.0.0.0/24 --host 10.2.0.5 --host 192.168.0.0/16 --deny")
    outcomes = {each["host"]: each["allowed"] for each in cli.json(f"acls explain {rule}")["actions"]}
    assert outcomes == {"*": False, "10.0.0.0/8": True, "10.0.0.0/24": False, "10.2.0.5": False}


@only_kraft
def test_a_denial_holds_for_a_network(cli, name, login):
    cli("topics create", name)
    cli(f"acls create --principal {USER} --operation all --topic {name}")
    cli(f"acls create --principal {USER} --operation write --topic {name} --host 10.0.0.0/8 --deny")
    cli(f"produce {name} value", *login())
    cli(f"acls create --principal {USER} --operation write --topic {name} --host 127.0.0.0/8 --deny")
    cli(f"produce {name} value", *login(), status=5)


@only_kraft
def test_a_thousand_acls_are_created_listed_and_deleted_at_once(cli, name):
    principals = [f"--principal={name}-{number}" for number in range(22)]
    topics = [f"--topic={name}-{number}" for number in range(50)]
    cli("acls create --operation read", *principals, *topics)
    assert len(cli.json("acls list", *topics)["acls"]) == 1100
    assert len(cli.json("acls delete --execute", *topics)["acls"]) == 1100
    assert cli.json("acls list", *topics)["acls"] == []


def test_a_list_of_principals_is_refused_and_a_certificate_name_is_not(protected_cli):
    line = "acls create --deny --operation read,write --topic orders --principal"
    assert "Repeat --principal" in protected_cli(line, "eve,bob", status=2).stderr
    protected_cli(line, "CN=eve,OU=shop", status=7)
