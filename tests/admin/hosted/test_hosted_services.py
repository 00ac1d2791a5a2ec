"""The SDK, the commands and mirrors work on each stand-in, with the settings of docs/hosted.md."""

import re
from pathlib import Path

import pytest

import kraft
from kafkawire.apis import ApiKey
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import NodePlan
from kraft.sdk.queues.task_topics import create_task_topic
from kraft.sdk.settings import security
from kraft.sdk.settings.aws import aws_identity_of
from tests.admin.hosted.aws import write_key
from tests.admin.hosted.stand_ins import ConfluentCloud, EventHubs, MskServerless, Redpanda, running
from tests.admin.mirrors.sites import Site
from tests.sdk.servers.entering import entered
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

PAGE = Path(__file__).parents[3] / "docs/hosted.md"
ON_MSK = pytest.mark.parametrize("service", [MskServerless], indirect=True)


@pytest.fixture(scope="module")
def own_plan(tmp_path_factory, hosted):
    node = NodePlan(1, "controller,broker", reserve_port(), reserve_port())
    settings = {"mirror.aws.iam.sources": hosted.bootstrap}
    with entered(running(node, tmp_path_factory.mktemp("own"), settings)) as plan:
        yield plan


@pytest.fixture
async def own(own_plan, offline_cli):
    site = Site(own_plan.bootstrap, offline_cli)
    async with site.target:
        yield site


@pytest.fixture(params=[MskServerless, ConfluentCloud, EventHubs, Redpanda])
def service(request):
    return request.param()


@pytest.fixture
async def settings(service, hosted, aws_credentials, tls, tmp_path):
    """The page's file for a running stand-in."""
    write_key(aws_credentials, MskServerless.access_key)
    shown = re.search(
        rf"## {service.heading}\n.*?bootstrap\.servers=\S+\n(.*?)```", PAGE.read_text(), re.DOTALL
    )[1]
    region = "sasl.aws.region=eu-west-1\n" if isinstance(service, MskServerless) else ""
    path = tmp_path / "cloud.properties"
    path.write_text(
        f"{shown}{region}bootstrap.servers={hosted.bootstrap}\nssl.ca.location={tmp_path}/ca.pem\n"
    )
    async with service.serving(hosted.nodes[0], tls):
        yield path


@pytest.fixture
async def topic(settings, name):
    async with kraft.connect(settings) as k:
        topic = k.topic(name, value=str)
        await topic.create(partitions=1, config={"max.message.bytes": 8_388_608})
        await topic.send("first")
        yield topic


async def test_records_are_sent_delayed_and_read(service, topic, name):
    has_transactions = ApiKey.END_TXN in service.versions
    await topic.send("later", after=0.5 if has_transactions else 3600)
    async with topic.read(group=name) as records:
        assert (await anext(records)).value == "first"
        if has_transactions:
            assert (await anext(records)).value == "later"


@pytest.mark.parametrize("service", [EventHubs], indirect=True)
async def test_no_request_is_so_large_that_the_service_closes_the_connection(service, topic):
    with pytest.raises(kraft.RecordTooLargeError):
        await topic.send("x" * service.largest_request, timeout=PATIENCE)
    await topic.send_many(["x" * 100_000] * 30)
    assert len(await topic.values()) == 31


@pytest.mark.parametrize("service", [MskServerless, ConfluentCloud], indirect=True)
async def test_a_dead_letter_topic_gets_the_largest_limit_that_is_allowed(topic, name):
    async with topic.read(group=name, dead_letter=f"{name}.failed") as records:
        await records.handle(lambda record: int(record.value), until_end=True)
    assert (await topic.runtime.admin.topic_configs(f"{name}.failed"))["max.message.bytes"] == "8388608"


@pytest.mark.parametrize("service", [ConfluentCloud], indirect=True)
async def test_a_task_topic_that_cannot_keep_unfinished_tasks_is_created_with_a_warning(topic, name, caplog):
    await create_task_topic(topic.runtime, f"{name}.tasks")
    assert f"topic {name}.tasks cannot keep unfinished tasks" in caplog.text
    await create_task_topic(topic.runtime, f"{name}.kept", config={"retention.ms": -1})
    assert f"{name}.kept cannot keep" not in caplog.text


async def test_the_commands_work_and_the_doctor_is_content(service, settings, topic, offline_cli):
    flags = (f"--command-config={settings}", f"--timeout={PATIENCE}")
    for line in ("cluster", "groups list", "topics describe {}", "produce {} more", "consume {} --exit"):
        await offline_cli.run(line.format(topic.name), *flags)
    report = await offline_cli.run_json("doctor --observe 0s", *flags)
    assert "quorum" in report["incomplete"]
    assert ("replicas" in report["incomplete"]) == isinstance(service, EventHubs)


async def test_a_mirror_copies_and_renews_its_token(service, settings, topic, hosted, own, aws_credentials):
    name = topic.name
    await own(
        f"mirrors create {name} {name} --source {hosted.bootstrap} --source-config {settings} --execute"
    )
    await own.has(name, {0: "first"})
    if isinstance(service, MskServerless):
        service.access_key = "NEXT"
        write_key(aws_credentials, "NEXT")
        await until(lambda: "NEXT" in service.accepted_keys)
    await topic.send("second")
    await own.has(name, {0: "first", 1: "second"})
    await own(f"mirrors verify {name}")


@ON_MSK
async def test_a_broker_signs_no_token_for_an_address_that_is_not_listed(settings, topic, hosted, own):
    name = topic.name
    alias = hosted.bootstrap.replace("127.0.0.1", "localhost")
    line = f"mirrors create {name} {name} --source {alias} --source-config {settings} --execute"
    assert "mirror.aws.iam.sources does not list" in (await own(line, status=1)).stderr


@ON_MSK
async def test_a_first_login_outlasts_credentials_that_are_about_to_expire(
    service, settings, aws_credentials
):
    def log_in(message, earlier):
        write_key(aws_credentials, "NEXT")
        return MskServerless.log_in(service, message, earlier)

    service.access_key = "NEXT"
    service.log_in = log_in
    async with kraft.connect(settings):
        assert service.accepted_keys == {"NEXT"}


@ON_MSK
async def test_a_reader_outlasts_a_change_of_aws_credentials(service, topic, aws_credentials):
    async with topic.read(group=topic.name) as records:
        await anext(records)
        service.access_key = "NEXT"
        write_key(aws_credentials, "NEXT")
        await until(lambda: "NEXT" in service.accepted_keys)
        await topic.send("second")
        assert (await anext(records)).value == "second"


@ON_MSK
async def test_jaas_chooses_the_aws_profile(settings, aws_credentials):
    write_key(aws_credentials, MskServerless.access_key, "shop")
    async with kraft.connect(
        settings, sasl_jaas_config='IAMLoginModule required awsProfileName="shop";'
    ) as k:
        await k.topics()
    with pytest.raises(kraft.SettingsError, match="AWS profile"):
        kraft.connect(settings, sasl_jaas_config='IAMLoginModule required awsRoleExternalId="1";')


def test_the_region_comes_from_the_address():
    settings = {"sasl_mechanism": "AWS_MSK_IAM"}
    address = "b-1.shop.abc.c2.kafka.us-gov-west-1.amazonaws.com:9098"
    assert aws_identity_of(settings | {"bootstrap_servers": address}).region == "us-gov-west-1"
    with pytest.raises(kraft.SettingsError, match="sasl_aws_region"):
        security.security_of(settings | {"bootstrap_servers": "localhost:9098"})
