"""Delegation tokens on a running node, and the controller's limits."""

import hmac
from base64 import b64encode
from math import inf
from pathlib import Path
from typing import Any

import pytest

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import request_class
from metadata.controller.commands.token_commands import CreateDelegationToken
from metadata.controller.decision import ControllerConfig
from metadata.controller.settings import tokens as controller_tokens
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import FeatureLevelRecord
from metadata.replay import replay
from tests.security.sasl.logins import (
    SHA_256,
    SHA_512,
    Client,
    RefusedError,
    RunningNode,
    node_config,
    running,
)

DAY = 86_400_000
KEY = "delegation.token.secret.key"
USERS = "PlainLoginModule required user_ann=a user_bob=b user_eve=e;"
ENABLED = {KEY: "k", "listener.name.login.plain.sasl.jaas.config": USERS}


async def user(node: RunningNode, name: str) -> Client:
    return await node.logged_in("PLAIN", name, name[0])


async def with_token(node: RunningNode, token: Any, mechanism: str = SHA_256) -> Client:
    return await node.logged_in(mechanism, token.token_id, b64encode(token.hmac).decode(), tokenauth="true")


async def create(client: Client, *renewers: str, owner: str = ":", lifetime_ms: int = -1) -> Any:
    renewer = request_class(ApiKey.CREATE_DELEGATION_TOKEN).CreatableRenewers
    kind, name = owner.split(":")
    return await client.call(
        ApiKey.CREATE_DELEGATION_TOKEN,
        3,
        owner_principal_type=kind,
        owner_principal_name=name,
        renewers=[renewer(*each.split(":")) for each in renewers],
        max_lifetime_ms=lifetime_ms,
    )


async def renew(client: Client, token: Any, period_ms: int = -1) -> Any:
    return await client.call(ApiKey.RENEW_DELEGATION_TOKEN, 2, hmac=token.hmac, renew_period_ms=period_ms)


async def expire(client: Client, token: Any, period_ms: int = -1) -> Any:
    return await client.call(
        ApiKey.EXPIRE_DELEGATION_TOKEN, 2, hmac=token.hmac, expiry_time_period_ms=period_ms
    )


async def describe(client: Client, *owners: str) -> Any:
    owner = request_class(ApiKey.DESCRIBE_DELEGATION_TOKEN).DescribeDelegationTokenOwner
    return await client.call(
        ApiKey.DESCRIBE_DELEGATION_TOKEN, 3, owners=[owner("User", each) for each in owners] or None
    )


async def codes(client: Client, token: Any) -> set[int]:
    responses = [
        await create(client),
        await renew(client, token),
        await expire(client, token),
        await describe(client),
    ]
    return {each.error_code for each in responses}


async def test_a_token_logs_in_as_its_owner_until_it_is_removed(start: Any, logged: Any) -> None:
    node = await start(ENABLED)
    ann, bob, eve = [await user(node, name) for name in ("ann", "bob", "eve")]
    token = await create(ann, "User:bob")
    assert token.hmac == hmac.digest(b"k", token.token_id.encode(), "sha512")
    assert (token.expiry_timestamp_ms, token.max_timestamp_ms) == (
        token.issue_timestamp_ms + DAY,
        token.issue_timestamp_ms + 7 * DAY,
    )
    workers = [await with_token(node, token, mechanism) for mechanism in (SHA_256, SHA_512)]
    assert logged("audit.login")[-1]["principal"] == "User:ann"
    assert DAY / 2 < workers[0].lifetime_ms <= DAY
    assert await codes(workers[0], token) == {ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED}
    assert await codes(await node.connect("OPEN"), token) == {ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED}
    for wrong in ({"password": "x", "tokenauth": "true"}, {"password": b64encode(token.hmac).decode()}):
        with pytest.raises(RefusedError):
            await node.logged_in(SHA_256, token.token_id, **wrong)

    for change in (renew, expire):
        assert (await change(eve, token)).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert (await renew(bob, token)).error_code == 0
    assert await workers[0].is_served()
    assert (await expire(bob, token)).error_code == 0
    assert [await each.rest() for each in workers] == [b"", b""]
    assert (await renew(ann, token)).error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND
    with pytest.raises(RefusedError):
        await with_token(node, token)
    assert [each["change"].split()[0] for each in logged("audit.change")] == ["create", "renew", "expire"]


async def test_a_token_expires_and_cannot_outlive_its_limit(start: Any, logged: Any) -> None:
    node = await start(ENABLED)
    ann = await user(node, "ann")
    token = await create(ann, lifetime_ms=DAY + 60_000)
    node.clock.wall_ahead_ms = DAY // 2
    assert (await renew(ann, token, 2**63 - 1)).expiry_timestamp_ms == token.max_timestamp_ms
    assert (await expire(ann, token, 2**63 - 1)).expiry_timestamp_ms == token.max_timestamp_ms
    worker = await with_token(node, token)
    await expire(ann, token, 60_000)
    assert await worker.rest() == b""  # its session would have lasted longer than the token
    node.clock.wall_ahead_ms = DAY
    assert (await renew(ann, token)).error_code == ErrorCode.DELEGATION_TOKEN_EXPIRED
    with pytest.raises(RefusedError):
        await with_token(node, token)
    assert logged("audit.login_failed")[-1]["reason"] == "the delegation token has expired"


async def test_the_controller_removes_expired_tokens(start: Any) -> None:
    node = await start({**ENABLED, "delegation.token.expiry.check.interval.ms": "10"})
    worker = await with_token(node, await create(await user(node, "ann")))
    node.clock.wall_ahead_ms = 2 * DAY
    assert await worker.rest() == b""
    assert (await describe(await user(node, "ann"))).tokens == []


async def test_tokens_survive_a_restart_but_not_a_new_key(tmp_path: Path) -> None:
    async with running(node_config(tmp_path, ENABLED)) as node:
        token = await create(await user(node, "ann"))
        voters = {"controller.quorum.voters": f"1@{node.config.network.node_listener}", "node.listener": None}
    async with running(node_config(tmp_path, {**ENABLED, **voters})) as node:
        await with_token(node, token)
    async with running(node_config(tmp_path, {**ENABLED, **voters, KEY: "other"})) as node:
        assert (await describe(await user(node, "ann"))).tokens == []
        with pytest.raises(RefusedError):
            await with_token(node, token)
    async with running(node_config(tmp_path, {**ENABLED, **voters, KEY: None})) as node:
        assert await codes(await user(node, "ann"), token) == {ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED}


async def test_tokens_of_others_need_acls(start: Any) -> None:
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    node = await start({**ENABLED, "authorizer.class.name": authorizer, "super.users": "User:ann"})
    ann, bob, eve = [await user(node, name) for name in ("ann", "bob", "eve")]

    async def allow(name: str, operation: AclOperation, kind: ResourceType, resource: str) -> None:
        acl = request_class(ApiKey.CREATE_ACLS).AclCreation(
            kind, resource, 3, f"User:{name}", "*", operation, 3
        )
        assert (await ann.call(ApiKey.CREATE_ACLS, 3, creations=[acl])).results[0].error_code == 0

    async def seen(client: Client, *owners: str) -> list[str]:
        return [each.token_id for each in (await describe(client, *owners)).tokens]

    assert (await create(bob, owner="User:joe")).error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
    await allow("bob", AclOperation.CREATE_TOKENS, ResourceType.USER, "User:joe")
    joes = await create(bob, owner="User:joe")
    bobs = await create(bob)
    assert (joes.principal_name, joes.token_requester_principal_name) == ("joe", "bob")
    assert await seen(bob) == await seen(ann) == [joes.token_id, bobs.token_id]
    assert await seen(ann, "joe") == [joes.token_id]
    assert await seen(eve) == []
    await allow("eve", AclOperation.DESCRIBE_TOKENS, ResourceType.USER, "User:joe")
    assert await seen(eve) == [joes.token_id]
    await allow("eve", AclOperation.DESCRIBE, ResourceType.DELEGATION_TOKEN, bobs.token_id)
    assert await seen(eve) == [joes.token_id, bobs.token_id]
    assert (await expire(ann, bobs)).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert (await create(ann, "Group:x")).error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
    assert (await create(ann, owner="Group:x")).error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
    assert (await create(ann, *["User:x"] * 101)).error_code == ErrorCode.POLICY_VIOLATION
    assert (await create(ann, "User:" + "x" * 5000)).error_code == ErrorCode.POLICY_VIOLATION


async def test_a_users_tokens_end_with_its_last_password(start: Any) -> None:
    node = await start(ENABLED)
    for mechanism in (SHA_256, SHA_512):
        await node.set_password(mechanism, "joe", "j")
    joe = await node.logged_in(SHA_512, "joe", "j")
    ann = await user(node, "ann")
    tokens = [await create(joe), await create(ann, owner="User:joe"), await create(joe, owner="User:ann")]
    kept = await create(ann, "User:joe")
    jobs = [await with_token(node, each) for each in tokens]
    await node.set_password(SHA_256, "joe", None)
    await node.set_password(SHA_512, "joe", "new")
    assert all([await each.is_served() for each in jobs])
    await node.set_password(SHA_512, "joe", None)
    assert [await each.rest() for each in jobs] == [b""] * 3
    assert [each.token_id for each in (await describe(ann)).tokens] == [kept.token_id]


def test_tokens_are_limited_and_expired_tokens_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller_tokens, "MAX_TOKENS", 3)
    monkeypatch.setattr(controller_tokens, "MAX_TOKENS_OF_REQUESTER", 2)
    image = replay(EMPTY_IMAGE, [FeatureLevelRecord(CLUSTER_VERSION, Level.SECURITY)], 0)
    tokens = controller_tokens.DelegationTokens(ControllerConfig("c"), image, 0.0)
    assert tokens.next_sweep == inf

    def created(token_id: str, requester: str, now_ms: int = 0) -> MetadataImage:
        command = CreateDelegationToken(token_id, token_id.encode(), requester, requester)
        return replay(image, tokens.decide(image, command, 0.0, now_ms).records, image.next_offset)

    for token_id in "abb":  # a repeated command creates nothing
        image = created(token_id, "User:ann")
    with pytest.raises(KafkaError, match="too many"):
        created("c", "User:ann")
    image = created("c", "User:bob")
    with pytest.raises(KafkaError, match="too many"):
        created("d", "User:eve")
    image = created("d", "User:eve", 2 * DAY)
    assert list(image.delegation_tokens) == ["d"]
    elected = controller_tokens.DelegationTokens(ControllerConfig("c"), image, 0.0)
    assert not elected.sweep(image, 599.0, 700 * DAY), "the clock of a new controller may be wrong"
    assert elected.sweep(image, 600.0, 700 * DAY)
    assert tokens.sweep(image, 3600.0, 2 * DAY) == []
    assert len(tokens.sweep(image, 7200.0, 4 * DAY)) == 1
    assert tokens.next_sweep == inf
