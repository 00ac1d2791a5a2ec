"""A proof is a login over HTTP exactly if a client listener takes that proof."""

import json
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import jwt
import pytest

from tests.http_api.callers import Start, command
from tests.http_api.test_http_access import ANY, READ, becomes
from tests.security.links.test_http_logins import ACLS, NODE, STORES
from tests.security.sasl.logins import SHA_256, SHA_512
from tests.security.sasl.test_delegation_tokens import ENABLED, create, expire, user


async def test_a_password_for_the_status_alone_opens_no_data(start: Start) -> None:
    own = {"listener.name.node.plain.sasl.jaas.config": "PlainLoginModule required user_watcher=w;"}
    node, nobody = await start(own | {"sasl.enabled.mechanisms": f"PLAIN,{SHA_512}"})
    await node.set_password(SHA_256, "old", "o")
    await node.set_password(SHA_512, "new", "n")
    await becomes(200, nobody.as_user("new", "n"))
    callers = [nobody.as_user(name, name[0]) for name in ("watcher", "old")]
    codes = [[await each.code(path) for path in ("/status", ANY, "/schemas/types")] for each in callers]
    assert codes == [[200, 40101, 401]] * 2


async def test_only_a_client_listeners_oauth_token_is_a_login(start: Start, tmp_path: Path) -> None:
    key = jwt.algorithms.ECAlgorithm.to_jwk(NODE.key.public_key(), as_dict=True)
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [key]}))
    settings = {"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "sasl.oauthbearer.expected.issuer": "issuer"}
    for listener in ("login", "node"):
        prefix = f"listener.name.{listener}.oauthbearer.sasl.oauthbearer"
        settings[f"{prefix}.jwks.endpoint.url"] = f"file:{tmp_path}/keys.json"
        settings[f"{prefix}.expected.audience"] = listener
    node, nobody = await start(ACLS | settings)
    now = node.clock.wall_ms() // 1000
    key = jwt.Key.load(NODE.key, "ES256")
    tokens = (
        jwt.encode({"sub": name, "iss": "issuer", "aud": aud, "iat": now, "exp": now + 600}, key, "ES256")
        for name, aud in (("ann", "login"), ("bob", "login"), ("ann", "node"))
    )
    ann, bob, watcher = (replace(nobody, headers={"Authorization": f"Bearer {each}"}) for each in tokens)
    await becomes(200, ann)
    await ann.produce("t", 1)
    assert await watcher.code("/status") == 200
    assert [await each.code(READ) for each in (ann, bob, watcher)] == [200, 40301, 40101]
    node.clock.wall_ahead_ms = 700_000
    assert await ann.code(READ) == 40101


@pytest.mark.parametrize("has_scram", [True, False])
async def test_a_delegation_token_acts_as_its_owner(start: Start, has_scram: bool) -> None:
    node, nobody = await start(ACLS | ENABLED | ({} if has_scram else {"sasl.enabled.mechanisms": "PLAIN"}))
    token = await create(ann := await user(node, "ann"))
    await nobody.as_user("ann", "a").produce("t", 1)  # the broker then has the token too
    holder = nobody.as_user(token.token_id, b64encode(token.hmac).decode())
    assert await holder.code(READ) == (200 if has_scram else 40101)
    assert await nobody.as_user(token.token_id, "a").code(READ) == 40101
    await expire(ann, token)
    await becomes(40101, holder)


async def test_a_plain_port_beside_tls_asks_for_no_password_until_a_key_allows_it(start: Start) -> None:
    node, nobody = await start(STORES | {"listener.security.protocol.map": "LOGIN:SASL_SSL,OPEN:PLAINTEXT"})
    ann = nobody.as_user("ann", "a")
    for each in (ann, nobody):
        assert "TLS" in (await each.ask(ANY, status=403))["message"]
    await command(node, "configs set --cluster http.api.enable=true")
    await becomes(200, ann)
    assert await nobody.code(ANY) == 40101
