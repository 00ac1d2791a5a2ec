"""A person's walks through `kraft top` at 80x24, on both kinds of cluster."""

import re

import pytest
from textual import events

import kraft
from cli.contexts.store import load_contexts
from cli.top.views.messages import MAX_ROWS, PAGE
from cli.top.views.record import MAX_TEXT
from kraft.testing import Cluster
from tests.admin.support import only_apache, only_kraft
from tests.admin.top.seat import top
from tests.sdk.servers.apache import FORBIDDEN, PASSWORD, USER


@pytest.fixture
def orders(cli, name) -> str:
    cli("topics create -p 1 -r 1", name)
    cli("produce --key-field id", name, *(f'{{"id":"A-{each}","total":{each}0}}' for each in (1, 2, 3)))
    return name


@pytest.mark.long
async def test_topics_lead_to_partitions_and_to_configs_that_can_be_edited(bootstrap, orders) -> None:
    async with top(bootstrap) as seat:
        await seat.sees("3/3 brokers", "WRITES")
        await seat.press(*":topics", "enter", *f"/{orders}", "enter")
        await seat.sees(rf"{orders} +1 +1 +<=3 ")
        await seat.press("d")
        await seat.sees("PARTITION +LEADER", "records <=3")
        await seat.enter("c/max.message.bytes")
        await seat.sees(r"max.message.bytes +\d+")
        await seat.press("e", "ctrl+w", *"max.message.bytes=4321", "enter")
        await seat.sees("Done")
        await seat.press("escape")
        await seat.sees("max.message.bytes +4321 +topic")
        await seat.press("ctrl+d", "y", "enter")
        await seat.sees("configs unset", "Done")


async def test_a_message_is_found_opened_and_replayed_after_a_preview(cli, bootstrap, orders) -> None:
    async with top(bootstrap, "messages", orders) as seat:
        await seat.sees(r"(?s)A-3.*A-2.*A-1")
        await seat.enter("/.total=20")
        await seat.sees("1 found in 3", "enter open")
        await seat.press("enter")
        await seat.sees('  "total": 20')
        await seat.enter("r")
        await seat.sees("Press x to execute")
        assert (await cli.run("consume --exit", orders)).stdout.count("A-2") == 1
        await seat.press("x")
        await seat.sees("Done")
        await seat.press("escape", "escape", "t")
        await seat.sees("live", "3  A-2")
        await cli.run("produce", orders, '{"id":"late","total":20}')
        await seat.sees("late")
        await seat.press("t")
        await seat.sees("paused", "late")


async def test_offsets_are_reset_after_a_preview(cli, bootstrap, orders) -> None:
    group = f"--{orders} [b]'"
    await cli.run("groups reset --to 1 --execute --topic", orders, "--", group)
    async with top(bootstrap, "groups") as seat:
        await seat.enter(f"/{orders}")
        await seat.sees(rf"{re.escape(group)} +Empty +0 +2 ")
        await seat.press("enter")
        await seat.sees("lag 2 ")
        await seat.press("enter")
        await seat.sees(r"(?s)A-2.*A-3", " 1/2 ")
        await seat.press("escape", *"Rend", "enter")
        await seat.sees("skips 2", "Press x to execute")
        await seat.press("x")
        await seat.sees("skips 2", "Done")
        await seat.press("escape")
        await seat.sees("lag 0 ")
        await seat.enter("2/__consumer_offsets")
        await seat.sees("d describe")
        assert "delete" not in seat.screen, "all groups would lose their offsets"


async def test_a_protected_cluster_asks_for_its_name(cli, bootstrap, orders) -> None:
    await cli.run("context add prod --protected -b", bootstrap)
    async with top("prod", "topics") as seat:
        await seat.enter(f"/{orders}")
        await seat.sees(r"prod \(protected\)", rf"{orders} +1")
        await seat.press("ctrl+d", "enter")
        await seat.sees("Nothing was changed")
        for answer, outcome in ((["escape"], "Exit status 7"), ([*"prod", "enter"], "Done")):
            await seat.sees(rf"{orders} +1")
            await seat.press("ctrl+d", "y", "enter")
            await seat.sees("Type its name")
            await seat.press(*answer)
            await seat.sees(outcome)
            await seat.press("escape")
        await seat.sees("No row matches|No topics")


async def test_odd_records_are_marked_text(bootstrap, orders) -> None:
    async with kraft.connect(bootstrap) as client:
        topic = client.topic(orders)
        await topic.send(b"\xff\x00")
        await topic.send(b"[red]a[/]\x1b[31m" + b"x" * MAX_TEXT, key="[/]", headers={"\x1b[1m": "\n"})
    async with top(bootstrap, "messages", orders) as seat:
        await seat.sees("<binary> 0xff00", re.escape(r"[red]a[/]\x1b[31m"))
        await seat.press("enter")
        await seat.sees(re.escape(r"\x1b[1m: \n"), re.escape(r"[red]a[/]\x1b[31m"), r"/1,\d{3} ")
        await seat.press("G")
        await seat.sees("in all>")


@pytest.mark.long
async def test_the_prompt_completes_runs_and_interrupts_commands(bootstrap, orders) -> None:
    async with top(bootstrap) as seat:
        await seat.press(*":consu", "tab")
        await seat.sees(":consume ")
        await seat.press(*orders[:-2], "tab")
        await seat.sees(f":consume {orders} ")
        await seat.press("enter")
        await seat.sees("A-3", "Running")
        await seat.press("2")
        await seat.sees("still running")
        await seat.press("ctrl+c")
        await seat.sees("edit the command")
        await seat.enter(f":messages {orders}x")
        await seat.sees(rf"mean\s+'{orders}'")
        await seat.enter(":topics create --help")
        await seat.sees("Create a topic")
        await seat.enter(":configs check missing.properties")
        await seat.sees("No such file", "Exit status")


@pytest.mark.long
async def test_the_keys_write_commands_that_work(cli, bootstrap, name, tmp_path) -> None:
    async def finish(keys: str, outcome: str = "Done") -> None:
        await seat.enter(keys)
        await seat.sees(outcome)
        await seat.press("escape")

    saved = tmp_path / "found.jsonl"
    async with top(bootstrap, "topics") as seat:
        await finish(f"n{name} -p 1")
        await cli.run("groups reset --to 0 --execute --topic", name, name)
        await seat.enter(f"/{name}")
        await seat.sees(f"{name} +1")
        await finish("e--partitions 2")
        await seat.press("enter")
        await finish("p", "Exit status 2")
        await finish("pfirst second")
        await seat.enter("/seco")
        await seat.sees("1 found in 2", "enter open")
        await finish("R", r"(?s)records +1 .*Press x")
        await finish(f"w{saved}")
        assert len(saved.read_text().splitlines()) == 1
        await finish("2T", "Press x")
        await seat.press("l")
        await seat.sees(f"{name} +Empty")
        await seat.press("ctrl+d")
        await finish("y")
        await seat.sees("No groups")


@only_apache
async def test_views_and_commands_share_the_login_and_show_a_refusal(cli, apache_kafka) -> None:
    settings = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.username": USER,
        "sasl.password": PASSWORD,
        "ssl.truststore.location": f"{apache_kafka.certificates}/ca.pem",
    }
    flags = [f"-X{key}={value}" for key, value in settings.items()]
    await cli.run("context add secure -b", apache_kafka.addresses["SASL_SSL"], *flags)
    async with top("secure", "messages", FORBIDDEN) as seat:
        await seat.sees("3/3 brokers", "TOPIC_AUTHORIZATION_FAILED")
        await seat.enter(f":topics describe {FORBIDDEN}")
        await seat.sees("Exit status 1")


@pytest.mark.long
async def test_nodes_members_elections_and_the_doctor(bootstrap, orders) -> None:
    async with (
        kraft.connect(bootstrap, client_id="till") as client,
        client.topic(orders).read(group=orders) as records,
        top(bootstrap, "nodes") as seat,
    ):
        await records.assigned()
        await seat.sees(r"1 +broker\+controller\* +up")
        for keys, result in ((["enter"], "SOURCE"), ("l", "Done"), ("v", "Done")):
            await seat.press(*keys)
            await seat.sees(result)
            await seat.press("escape")
        await seat.press("tab")
        await seat.sees("─ elections", "active controller 1")
        await seat.enter("6/replica")
        await seat.sees("SEVERITY")
        await seat.press(*f":group {orders}", "enter", "m")
        await seat.sees(rf"till .* {orders}:0")
        await seat.press("?")
        await seat.sees(r"ctrl\+d +remove", "any kraft command")
        for size in (10, 3), (200, 60):
            await seat.pilot.resize_terminal(*size)
            await seat.press(*"123456?")
            await seat.sees(rf"\A(.{{{size[0]}}}\n?){{{size[1]}}}\Z")


@pytest.mark.long
@only_kraft
async def test_messages_come_in_pages_up_to_a_limit(cli, bootstrap, orders) -> None:
    await cli.run("produce", orders, input="x\n" * MAX_ROWS)
    async with top(bootstrap, "messages", orders) as seat:
        for rows in range(PAGE, MAX_ROWS + 1, PAGE):
            await seat.sees(f"/{rows:,} ", "m more")
            await seat.press("G", "m")
        await seat.sees(f"{MAX_ROWS - 3:,}/{MAX_ROWS:,} ")
        await seat.press("G")
        await seat.sees("A-1")


@pytest.mark.long
@only_kraft
async def test_a_paste_presses_no_key_and_a_password_is_hidden(cli, bootstrap) -> None:
    async with top(bootstrap) as seat:
        seat.app.post_message(events.Paste(":q\r"))
        await seat.press(":")
        seat.app.post_message(events.Paste(f"context add other --ask-password -b {bootstrap}\r"))
        await seat.press("enter")
        await seat.sees("Password:")
        await seat.press(*"secret")
        await seat.sees(r"> \*{6} ")
    assert seat.app.navigator.running is None, "quitting ends a command that waits for an answer"


@only_kraft
async def test_a_cancelled_question_keeps_the_stored_password(cli, bootstrap) -> None:
    login = "-Xsecurity.protocol=SASL_PLAINTEXT -Xsasl.mechanism=PLAIN -Xsasl.username=u -Xsasl.password=old"
    await cli.run(f"context add other {login} -b", bootstrap)
    async with top(bootstrap) as seat:
        await seat.enter(":context alter other --ask-password")
        await seat.sees("Password:")
        await seat.press("ctrl+c")
        await seat.sees("edit the command")
        assert load_contexts().named("other").client_settings["sasl.password"] == "old"
        assert "interrupted" in seat.screen


@pytest.mark.long
@pytest.mark.cluster
async def test_elections_appear_and_an_outage_passes(offline_cli) -> None:
    with Cluster(brokers=2) as cluster:
        cluster.topic("orders")
        async with top(cluster.bootstrap_servers, "elections", timeout=15) as seat:
            await seat.sees("healthy", "[1-9] topic")
            leader = cluster.leader("orders")
            leader.kill()
            await seat.sees(f"took over orders-0 from broker {leader.node_id}", "1/2 brokers")
            await seat.press(*":messages orders", "enter", "t")
            await seat.sees("live")
            cluster.leader("orders").kill()
            await seat.sees("unreachable", "showing the state as of")
            cluster.heal()
            await offline_cli.run("produce orders afterwards -b", cluster.bootstrap_servers)
            await seat.sees("healthy", "afterwards")


def test_top_without_a_terminal_names_the_alternative(offline_cli) -> None:
    assert "needs a terminal. Use `ssh -t`, or `kraft cluster`" in offline_cli("top", status=2).stderr


async def test_x_applies_the_previewed_plan_and_e_leads_to_a_new_preview(cli, bootstrap, orders) -> None:
    async with top(bootstrap) as seat:
        await seat.enter(f":topics truncate {orders}")
        await seat.sees("Press x to execute")
        await cli.run("produce", orders, "late")
        await seat.press("x")
        await seat.sees("Done")
        assert "deleted at most 3 records" in seat.screen
        await seat.enter("e")
        await seat.sees("delete at most 1 record", "Press x to execute")


@only_kraft
async def test_a_typed_deletion_asks_and_x_deletes_only_the_previewed_matches(cli, bootstrap, orders) -> None:
    async with top(bootstrap) as seat:
        await seat.enter(f":topics delete {orders}")
        await seat.sees(r"\(at most 3 records\)\? \[y/N\]")
        await seat.enter("n")
        await seat.sees("Exit status 7")
        await seat.enter(f":topics delete {orders}* --dry-run")
        await seat.sees("Press x to execute")
        await cli.run(f"topics create {orders}-late")
        await seat.press("x")
        await seat.sees("Done")
    assert (await cli.run(f"topics list {orders}*")).rows == [f"{orders}-late"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "meanwhile", "outcome"),
    [
        ("groups reset {0} --topic {0} --to end", "groups reset {0} --topic {0} --to 1 --execute", "changed"),
        ("reassign plan --topic {0} --replication-factor 2", "topics alter {0} -p 2", "1 partition"),
        ("replay {0} --to {0}", "produce {0} late", "3 records"),
    ],
)
async def test_x_does_no_more_than_was_previewed(cli, bootstrap, orders, command, meanwhile, outcome) -> None:
    async with top(bootstrap) as seat:
        await seat.enter(f":{command.format(orders)}")
        await seat.sees("Press x to execute")
        await cli.run(meanwhile.format(orders))
        await seat.press("x")
        await seat.sees("Done|Exit status")
        assert outcome in seat.screen
