"""The part of a sample that format 4 has added: a node with users, ACLs and tokens, and a formatted node."""

from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.credentials.initial_users import initial_user, write_initial_users
from tests.security.sasl.logins import SHA_256, SHA_512, Client, RefusedError, node_config, running

FOLDERS = ("secured", "formatted")
_CENTURY_MS = str(100 * 365 * 86_400_000)
_SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "delegation.token.secret.key": "sample",
    "delegation.token.max.lifetime.ms": _CENTURY_MS,
    "delegation.token.expiry.time.ms": _CENTURY_MS,
}
_KEPT = [(2, "sales.", 4, "User:shop", "127.0.0.0/8", 3, 3), (2, "sales.closed", 3, "User:*", "*", 2, 2)]
_DELETED = (2, "*", 3, "User:shop", "*", 2, 3)


async def make(directory: Path) -> dict[str, Any]:
    """Write both folders, and return the logins of a valid and of a removed token."""
    users = [initial_user("admin", "first", SHA_512), initial_user("shop", "second", SHA_256)]
    for folder in FOLDERS:
        write_initial_users(directory / folder, users)
    async with running(node_config(directory / "secured", _SETTINGS)) as node:
        admin = await node.logged_in(SHA_512, "admin", "first")
        creation = request_class(ApiKey.CREATE_ACLS).AclCreation
        await admin.call(ApiKey.CREATE_ACLS, 3, creations=[creation(*acl) for acl in (*_KEPT, _DELETED)])
        await admin.call(
            ApiKey.DELETE_ACLS, 3, filters=[request_class(ApiKey.DELETE_ACLS).DeleteAclsFilter(*_DELETED)]
        )
        shop = await node.logged_in(SHA_256, "shop", "second")
        valid, removed = [
            await shop.call(ApiKey.CREATE_DELEGATION_TOKEN, 2, max_lifetime_ms=-1) for _ in "ab"
        ]
        await shop.call(ApiKey.EXPIRE_DELEGATION_TOKEN, 2, hmac=removed.hmac, expiry_time_period_ms=-1)
    (directory / "secured" / "initial-users.json").unlink(missing_ok=True)
    return {
        name: [token.token_id, b64encode(token.hmac).decode()]
        for name, token in (("valid", valid), ("removed", removed))
    }


async def check(directory: Path, tokens: dict[str, Any]) -> None:
    """Start a node on each folder. The users, the ACLs and the valid token must work."""
    async with running(node_config(directory / "secured", _SETTINGS)) as node:
        assert await _may_describe(await node.logged_in(SHA_256, "shop", "second")) == [True, False, False]
        by_token = await node.logged_in(SHA_256, *tokens["valid"], tokenauth="true")
        assert await _may_describe(by_token) == [True, False, False]
        with pytest.raises(RefusedError):
            await node.logged_in(SHA_256, *tokens["removed"], tokenauth="true")
    async with running(node_config(directory / "formatted", _SETTINGS)) as node:
        assert await _may_describe(await node.logged_in(SHA_512, "admin", "first")) == [True, True, True]


async def _may_describe(client: Client) -> list[bool]:
    names = ("sales.eu", "sales.closed", "other")
    topics = [request_class(ApiKey.METADATA).MetadataRequestTopic(name=name) for name in names]
    response = await client.call(ApiKey.METADATA, 4, topics=topics, allow_auto_topic_creation=False)
    codes = {each.name: each.error_code for each in response.topics}
    return [codes[name] != ErrorCode.TOPIC_AUTHORIZATION_FAILED for name in names]
