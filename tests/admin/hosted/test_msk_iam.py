"""The examples and the troubleshooting entries in the READMEs of AWS's two libraries, with dummy values.

Those are aws-msk-iam-auth 2.3.6 for Java, and aws-msk-iam-sasl-signer-python 1.0.2.

Three entries are about Java's class path: a missing handler, Kafka Connect's class loaders, and mismatched
dependencies. Their counterpart is a missing extra. The lookup of an EC2 instance's role is always off.
"""

import asyncio
import logging
import math
import re
import sys
import time
from functools import partial
from itertools import pairwise

import pytest
from aiohttp.test_utils import RawTestServer
from aws_msk_iam_sasl_signer import MSKAuthTokenProvider as signer
from botocore.credentials import CredentialProvider, Credentials

import kraft
from kafkawire.apis import ApiKey
from kraft.client.security import tokens
from tests.admin.hosted.aws import CredentialServices, write_key
from tests.admin.hosted.stand_ins import MskProvisioned
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

PACKAGE = "software.amazon.msk.auth.iam"
BEARER_MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
REGION = "eu-west-1"
ARN = "arn:aws:iam::111111111111:role/shop"
ROLE = f'awsRoleArn="{ARN}"'
NAMED_ROLE = f'{ROLE} awsRoleSessionName="producer"'
BOTOCORES_SESSION = r"shop:botocore-session-\d+"
PROFILES = f"""
[profile other]
aws_access_key_id = other
aws_secret_access_key = dummy
[profile by_keys]
role_arn = {ARN}
source_profile = default
[profile by_name]
role_arn = {ARN}
source_profile = default
role_session_name = chosen
[profile by_instance]
role_arn = {ARN}
credential_source = Ec2InstanceMetadata
"""


def iam(options=""):
    return f"""
        sasl.mechanism = AWS_MSK_IAM
        sasl.jaas.config = {PACKAGE}.IAMLoginModule required {options};
        sasl.client.callback.handler.class = {PACKAGE}.IAMClientCallbackHandler
    """


def bearer(options=""):
    return f"""
        sasl.mechanism=OAUTHBEARER
        sasl.jaas.config={BEARER_MODULE} required {options};
        sasl.login.callback.handler.class={PACKAGE}.IAMOAuthBearerLoginCallbackHandler
        sasl.client.callback.handler.class={PACKAGE}.IAMOAuthBearerLoginCallbackHandler
    """


@pytest.fixture(autouse=True)
async def aws(aws_credentials, monkeypatch, tmp_path):
    """The default credentials are the key "user"."""
    services = CredentialServices()
    write_key(aws_credentials, "user")
    (tmp_path / "config").write_text(PROFILES)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-north-1")  # an endpoint of your own needs a region
    monkeypatch.setenv("no_proxy", "*")
    async with RawTestServer(services.handle) as server:
        services.url = f"http://127.0.0.1:{server.port}"
        monkeypatch.setenv("AWS_ENDPOINT_URL", services.url)
        yield services


@pytest.fixture
def pod_identity(aws, aws_credentials, monkeypatch):
    aws_credentials.unlink()
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", aws.url)


@pytest.fixture
def service_account(aws_credentials, monkeypatch, tmp_path):
    aws_credentials.unlink()
    (tmp_path / "token").write_text("dummy")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", ARN)


@pytest.fixture
def _fresh_tokens(monkeypatch):
    """Each login gets a new token, as it does when a session has lasted 15 minutes."""
    monkeypatch.setattr(tokens, "REFRESH_AFTER", 0)


@pytest.fixture
async def msk(hosted, tls):
    service = MskProvisioned()
    async with service.serving(hosted.nodes[0], tls):
        yield service


@pytest.fixture
def file_with(msk, hosted, tmp_path):
    def write(login):
        path = tmp_path / "client.properties"
        path.write_text(
            f"bootstrap.servers={hosted.bootstrap}\nssl.ca.location={tmp_path}/ca.pem\n"
            f"sasl.aws.region={REGION}\nsecurity.protocol=SASL_SSL\n{login}"
        )
        return path

    return write


@pytest.fixture
def principal_of(msk, file_with):
    async def log_in(login):
        async with kraft.connect(file_with(login)):
            return msk.logins[-1][0]

    return log_in


# -- examples -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("login", "principal"),
    [
        pytest.param(iam(), "user", id="default"),
        pytest.param(bearer(), "user", id="bearer"),
        pytest.param(bearer(NAMED_ROLE), "shop:producer", id="bearer with a role"),
        pytest.param(iam('awsProfileName="other"'), "other", id="profile"),
        pytest.param(iam('awsProfileName="by_keys"'), BOTOCORES_SESSION, id="profile with a role"),
        pytest.param(iam('awsProfileName="by_name"'), "shop:chosen", id="profile with a session"),
        pytest.param(iam(ROLE), "shop:MSKSASLDefaultSession", id="role"),
    ],
)
async def test_a_client_file_chooses_the_principal(principal_of, login, principal):
    assert re.fullmatch(principal, await principal_of(login))


async def test_the_environment_chooses_the_principal(principal_of, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "other")
    assert await principal_of(iam()) == "other"
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "variable")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "dummy")
    assert await principal_of(iam()) == "variable"


async def test_sts_gets_the_options_of_a_role(aws, principal_of):
    options = f'{NAMED_ROLE} \\\n awsStsRegion="us-west-2" awsRoleExternalId="partner"'
    assert await principal_of(iam(options)) == "shop:producer"
    assert [(it["Key"], it["Region"], it["ExternalId"]) for it in aws.requests] == [
        ("user", "us-west-2", "partner")
    ]


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (f'{NAMED_ROLE} awsAddDefaultProviders="false"', "AccessDenied"),
        ('awsProfileName="by_instance"', "Ec2InstanceMetadata"),
        ('awsProfileName="missing"', "could not be found"),
    ],
    ids=["role", "instance", "profile"],
)
async def test_the_default_credentials_replace_no_identity(
    aws, msk, principal_of, monkeypatch, options, reason
):
    monkeypatch.setattr(tokens, "HTTP_ATTEMPTS", 1)
    aws.refused_actions.add("AssumeRole")
    with pytest.raises(kraft.SecurityError, match=f"Cannot sign a token.*{reason}"):
        await principal_of(iam(options))
    assert not msk.logins


@pytest.mark.usefixtures("pod_identity")
async def test_credentials_that_are_briefly_unavailable_are_fetched_again(aws, principal_of, monkeypatch):
    monkeypatch.setattr("botocore.utils.ContainerMetadataFetcher.RETRY_ATTEMPTS", 1)
    monkeypatch.setattr("botocore.utils.ContainerMetadataFetcher.SLEEP_TIME", 0)
    aws.failures = 2
    assert await principal_of(iam('awsMaxRetries="7" awsMaxBackOffTimeMs="500"')) == "pod:first"


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        (
            f'awsMskRegionProvider="{PACKAGE}.Route53RegionProvider?host=a;refresh.seconds=60"',
            "sasl.aws.region",
        ),
        ('awsMskRegionProvider="com.example.Regions?a=b"', "sasl.aws.region"),
        (f'{ROLE} awsProfileName="other"', "Remove one"),
        (f'{ROLE} awsRoleSecretAccessKey="hush"', "awsRoleSecretAccessKey is not supported"),
    ],
    ids=["DNS", "class", "two identities", "key"],
)
async def test_an_option_that_cannot_be_obeyed_is_refused(file_with, options, advice):
    with pytest.raises(kraft.SettingsError, match=advice) as raised:
        kraft.connect(file_with(iam(options)))
    assert "hush" not in str(raised.value)


@pytest.mark.usefixtures("service_account")
@pytest.mark.parametrize("login", [iam(), bearer()], ids=["iam", "bearer"])
async def test_a_command_creates_a_topic_from_a_pod(msk, file_with, offline_cli, name, login):
    await offline_cli.run(
        f"topics create {name}", f"--command-config={file_with(login)}", f"--timeout={PATIENCE}"
    )
    (principal,) = {principal for key, principal, _ in msk.served if key == ApiKey.CREATE_TOPICS}
    assert re.fullmatch(BOTOCORES_SESSION, principal)


# -- troubleshooting ----------------------------------------------------------------------------------


@pytest.mark.usefixtures("_fresh_tokens")
@pytest.mark.parametrize(
    ("source", "options"),
    [("service_account", ""), ("aws", 'awsProfileName="by_keys"'), ("pod_identity", NAMED_ROLE)],
    ids=["service account", "profile", "named role"],
)
async def test_a_client_keeps_its_session_name(aws, msk, file_with, request, source, options):
    request.getfixturevalue(source)
    async with kraft.connect(file_with(iam(options))) as k:
        second = int(time.time())
        aws.pod_key = "pod:second"
        await until(lambda: int(time.time()) > second)
        await k.runtime.cluster.connection(1, "later")
    assert len(aws.requests) > 1
    assert len({principal for principal, _ in msk.logins}) == 1


@pytest.mark.usefixtures("pod_identity", "_fresh_tokens")
async def test_tasks_keep_their_locks_when_the_principal_changes(aws, msk, file_with, name):
    msk.lifetimes_ms["pod:first"] = 1000
    runs = []
    may_end = asyncio.Event()

    async def work(task):
        runs.append(task)
        await may_end.wait()

    async with kraft.connect(file_with(iam())) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        await topic.send_many(range(2))
        async with topic.queue(name) as queue, asyncio.TaskGroup() as group:
            group.create_task(queue.handle(work, concurrency=3, until_end=True))
            await until(lambda: len(runs) == 2)
            aws.pod_key = "pod:second"
            await until(lambda: (ApiKey.SHARE_ACKNOWLEDGE, "pod:second", 1) in msk.served)
            may_end.set()
        await topic.send(2)
    assert [(task.outcome, task.is_lost) for task in runs] == [("accepted", False)] * 2


@pytest.mark.long
@pytest.mark.usefixtures("pod_identity", "_fresh_tokens")
async def test_each_task_of_a_busy_worker_runs_once_under_changing_principals(aws, msk, file_with, name):
    keys = [f"pod:{number}" for number in range(4)]
    runs = []
    aws.pod_key = keys[0]
    msk.lifetimes_ms = dict.fromkeys(keys[:-1], 1000)

    async with kraft.connect(file_with(iam())) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=2)
        await topic.send_many(range(8))

        async def work(task):
            runs.append(task)
            if aws.pod_key != keys[-1]:
                await topic.send(task.value + 8)

        async with topic.queue(name) as queue, asyncio.TaskGroup() as group:
            group.create_task(queue.handle(work, concurrency=4))
            for key in keys[1:]:
                await until(lambda: (ApiKey.SHARE_FETCH, aws.pod_key, 1) in msk.served)
                aws.pod_key = key
            await until(lambda: (ApiKey.SHARE_FETCH, keys[-1], 1) in msk.served)
            queue.stop()
        async with topic.queue(name) as queue:
            await queue.handle(work, until_end=True)
        assert sorted(task.value for task in runs) == sorted(await topic.values())
    assert {(task.outcome, task.is_lost) for task in runs} == {("accepted", False)}


@pytest.mark.usefixtures("pod_identity", "_fresh_tokens")
async def test_a_worker_that_cannot_log_in_uses_the_rest_of_its_login(aws, msk, file_with, name, monkeypatch):
    for share in ("_REPLACE_AFTER", "RENEW_AFTER"):
        monkeypatch.setattr(f"kraft.client.security.session.{share}", 1 / 3600)
    msk.lifetimes_ms["pod:first"] = 3_600_000
    runs = []
    may_end = asyncio.Event()

    async def work(task):
        runs.append(task)
        await may_end.wait()

    async with kraft.connect(file_with(iam())) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        await topic.send_many(range(2))
        async with topic.queue(name) as queue, asyncio.TaskGroup() as group:
            group.create_task(queue.handle(work, concurrency=1, until_end=True))
            await until(lambda: runs)
            aws.pod_key = "pod:second"
            msk.too_many = math.inf
            changed_at = time.monotonic()
            await until(lambda: time.monotonic() > changed_at + 1)  # each login is due for a renewal
            may_end.set()
            await until(lambda: len(runs) == 2)
            msk.too_many = 0
    assert [(task.value, task.outcome, task.is_lost) for task in runs] == [
        (value, "accepted", False) for value in range(2)
    ]


async def test_a_lock_that_ends_with_its_connection_says_so(msk, file_with, name, caplog):
    runs = []
    may_end = asyncio.Event()

    async def work(task):
        runs.append(task)
        await may_end.wait()

    async with kraft.connect(file_with(iam())) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        await topic.send(1)
        async with topic.queue(name) as queue, asyncio.TaskGroup() as group:
            group.create_task(queue.handle(work, until_end=True))
            await until(lambda: runs)
            msk.drop_connections()
            await until(lambda: runs[0].is_lost)
            may_end.set()
    assert "the connection to the broker was lost" in caplog.text


@pytest.mark.usefixtures("pod_identity", "_fresh_tokens")
async def test_a_request_outlasts_a_change_of_the_principal(aws, msk, file_with, name):
    msk.lifetimes_ms["pod:first"] = 1000
    async with kraft.connect(file_with(iam())) as k:
        await k.topic(name).create(partitions=1)
        await k.topic(name).send(b"first")
        aws.pod_key = "pod:second"
        changed_at = time.monotonic()
        await until(lambda: time.monotonic() > changed_at + 1)  # the sessions have expired
        await k.topic(f"{name}.new").create(partitions=1)
        await k.topic(name).send(b"second")
        assert await k.topic(name).values() == [b"first", b"second"]


async def test_a_worker_that_gets_no_new_connection_renews_its_login(msk, file_with, name):
    msk.lifetimes_ms["user"] = 1000
    runs = []
    async with kraft.connect(file_with(iam())) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        async with topic.queue(name, lock=3) as queue, asyncio.TaskGroup() as group:
            group.create_task(queue.handle(runs.append))
            await until(lambda: any(key == ApiKey.SHARE_FETCH for key, _, _ in msk.served))
            msk.too_many = math.inf
            await until(lambda: any(key == ApiKey.SHARE_FETCH and count > 1 for key, _, count in msk.served))
            msk.too_many = 0
            await topic.send(1)
            await until(lambda: runs)
            queue.stop()


async def test_too_many_connects_are_retried_after_a_second_with_the_same_token(aws, msk, principal_of):
    msk.too_many = 2
    await principal_of(iam(ROLE))
    assert [later - earlier > 0.99 for (_, earlier), (_, later) in pairwise(msk.logins)] == [True, True]
    assert len(aws.requests) == 1


async def test_a_lasting_rate_limit_does_not_blame_the_credentials(msk, file_with):
    msk.too_many = math.inf
    with pytest.raises(kraft.UnreachableError, match=r"rate of new connections.*Too many connects"):
        await kraft.connect(file_with(iam()), request_timeout_ms=1).__aenter__()


async def test_a_denied_identity_is_logged_on_request_and_is_not_retried(aws, msk, principal_of, caplog):
    msk.denied.add("shop:producer")
    await principal_of(iam("awsDebugCreds=true"))
    assert not aws.requests
    caplog.set_level(logging.DEBUG, "kraft.client.brokers")
    with pytest.raises(kraft.SecurityError, match="Access denied"):
        await principal_of(iam(f"{NAMED_ROLE} awsDebugCreds=true"))
    assert "the AWS identity is arn:of:shop:producer (account 111111111111, user id ID)" in caplog.messages
    assert [principal for principal, _ in msk.logins] == ["user", "shop:producer"]

    aws.refused_actions.add("GetCallerIdentity")
    assert await principal_of(iam("awsDebugCreds=true")) == "user"
    assert "cannot find out the AWS identity" in caplog.text


async def test_a_missing_signer_names_the_extra(file_with, monkeypatch):
    monkeypatch.setitem(sys.modules, "aws_msk_iam_sasl_signer", None)
    with pytest.raises(kraft.SettingsError, match="the extra `msk`"):
        kraft.connect(file_with(bearer()))


# -- the signer for Python, called by the application -------------------------------------------------


class OwnCredentials(CredentialProvider):
    def load(self):
        return Credentials("own", "dummy")


class SignedTokens:
    """A provider in the manner of kafka-python, which states no expiry."""

    def __init__(self, generate, *arguments, **keywords):
        self._generate = partial(generate, REGION, *arguments, **keywords)

    def token(self):
        return self._generate()[0]


@pytest.fixture
def connect_with(msk, hosted, tmp_path, monkeypatch):
    monkeypatch.setattr("boto3.DEFAULT_SESSION", None)  # would keep the credentials of an earlier test
    return lambda provider: kraft.connect(
        bootstrap_servers=hosted.bootstrap,
        security_protocol="SASL_SSL",
        sasl_mechanism="OAUTHBEARER",
        sasl_oauth_token_provider=provider,
        client_id="host",
        ssl_cafile=str(tmp_path / "ca.pem"),
    )


@pytest.mark.parametrize(
    ("provider", "principal"),
    [
        (SignedTokens(signer.generate_auth_token), "user"),
        (SignedTokens(signer.generate_auth_token_from_profile, "other"), "other"),
        (SignedTokens(signer.generate_auth_token_from_role_arn, ARN), "shop:MSKSASLDefaultSession"),
        (SignedTokens(signer.generate_auth_token_from_credentials_provider, OwnCredentials()), "own"),
    ],
    ids=["default", "profile", "role", "credentials provider"],
)
async def test_a_producer_takes_the_provider_of_kafka_python(msk, connect_with, name, provider, principal):
    async with connect_with(provider) as k:
        await k.topic(name).create(partitions=1)
        await k.topic(name).send(b"tea")
    assert {each for key, each, _ in msk.served if key == ApiKey.PRODUCE} == {principal}


async def test_a_consumer_takes_the_settings_of_confluent_kafka(msk, hosted, tmp_path, name):
    calls = []

    def oauth_cb(config):
        calls.append(config)
        token, expiry_ms = signer.generate_auth_token(REGION)
        return token, expiry_ms / 1000

    settings = {
        "debug": "all",
        "bootstrap.servers": hosted.bootstrap,
        "client.id": "host",
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": oauth_cb,
        "group.id": name,
        "auto.offset.reset": "earliest",
        "ssl.ca.location": str(tmp_path / "ca.pem"),
    }
    async with kraft.connect(settings) as k:
        await k.topic(name).create(partitions=1)
        await k.topic(name).send(b"tea")
        async with k.topic(name).read() as records:
            assert (await anext(records)).value == b"tea"
    assert (ApiKey.OFFSET_FETCH, "user", 1) in msk.served
    assert len(msk.logins) > len(calls) == 1


async def test_the_signer_logs_the_identity_that_is_denied(msk, connect_with, caplog):
    msk.denied.add("user")
    caplog.set_level(logging.DEBUG)
    with pytest.raises(kraft.SecurityError, match="Access denied"):
        await connect_with(SignedTokens(signer.generate_auth_token, aws_debug_creds=True))
    assert "Credentials Identity: {UserId: ID, Account: 111111111111, Arn: arn:of:user}" in caplog.messages
