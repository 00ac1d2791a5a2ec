"""The catalog and the files of a secure cluster: TLS, logins, ACLs and tokens."""

import http.client
import json
import ssl
import subprocess
import sys
from base64 import b64encode
from urllib.parse import urlsplit

import pytest

from kraft.server.iceberg import tokens
from kraft.server.security.sasl.steps import LoginIdentity
from metadata.image import EMPTY_IMAGE
from tests.iceberg.lakes import running_lake
from tests.waiting import PATIENCE, equal_to, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("iceberg catalog")]

TABLES = "/iceberg/v1/namespaces/topics/tables"


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(tmp_path_factory.mktemp("lake"), 2, {"http.api.enable": ""}, secure=True) as running:
        running.login = ["--command-config", running.nodes.security.clients / "admin.properties"]
        for topic in ("orders", "salaries"):
            running.kraft("produce", running.topic(name=topic, partitions=2), '{"n": 1}', "--partition", 0)
            running.kraft("produce", topic, '{"n": 2}', "--partition", 1)
            running.flush(topic)
        yield running


def reader(lake, user):
    """A new user who may read `orders`. Returns the header of the login."""
    lake.kraft("users set --execute", user, input="s3cret")
    lake.kraft(f"acls create --principal {user} --topic orders --operation read --execute")
    login = {"Authorization": "Basic " + b64encode(f"{user}:s3cret".encode()).decode()}
    eventually(lambda: ask(lake, f"{TABLES}/orders", login)[0], equal_to(200))
    return login


def ask(lake, path, headers, method="GET", body=None):
    trusted = ssl.create_default_context(cafile=lake.nodes.security.authority)
    connection = http.client.HTTPSConnection(urlsplit(lake.url()).netloc, context=trusted, timeout=PATIENCE)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def opened(lake, topic, login):
    """The path of the table's metadata file, and the header that opens the table's files."""
    table = json.loads(ask(lake, f"{TABLES}/{topic}", login)[1])
    return table["metadata-location"].removeprefix("s3:/"), {
        "x-amz-security-token": table["config"]["s3.session-token"]
    }


def test_pyiceberg_reads_with_a_password_and_the_clusters_authority(lake):
    reader(lake, "ann")
    program = f"""
from pyiceberg.catalog import load_catalog
catalog = load_catalog("kraft", type="rest", uri="{lake.url(scheme="https")}", credential="ann:s3cret")
rows = catalog.load_table(("topics", "orders")).scan().to_arrow()
print(catalog.list_tables("topics"), sorted(rows["n"].to_pylist()))
"""
    trust = dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"), str(lake.nodes.security.authority))
    done = subprocess.run(
        [sys.executable, "-c", program], env=trust, capture_output=True, text=True, check=False
    )
    assert done.stdout == "[('topics', 'orders')] [1, 2]\n", done.stderr


def test_a_caller_needs_a_login_and_read_on_the_topic(lake):
    login = reader(lake, "bob")
    assert ask(lake, "/iceberg/v1/config", {})[0] == 401
    assert ask(lake, "/iceberg/v1/oauth/tokens", {}, "POST", "client_id=bob&client_secret=wrong")[0] == 401
    assert [ask(lake, f"{TABLES}/{topic}", login)[0] for topic in ("salaries", "absent")] == [403, 403]
    for method in ("POST", "DELETE"):
        status, body = ask(lake, f"{TABLES}/orders", login, method)
        assert (status, "read-only" in json.loads(body)["error"]["message"]) == (403, True)
    as_bob = ["-X", "sasl.username=bob", "-X", "sasl.password=s3cret"]
    assert lake.kraft("sql 'select count(*) as n from orders'", *as_bob).rows == ["n", "2"]
    for line in ("sql 'from salaries'", "iceberg flush salaries", "iceberg drop orders --execute --yes"):
        assert lake.kraft(line, *as_bob, status=None).status != 0
    assert [table["topic"] for table in lake.json("iceberg status", *as_bob)["tables"]] == ["orders"]


def test_a_token_opens_the_files_of_one_table_while_its_user_may_read(lake):
    login = reader(lake, "cat")
    password = lake.nodes.security.passwords["admin"]
    path, token = opened(lake, "orders", login)
    other_path, _ = opened(
        lake, "salaries", {"Authorization": "Basic " + b64encode(f"admin:{password}".encode()).decode()}
    )
    whole = ask(lake, path, token)[1]
    assert ask(lake, path, token | {"Range": "bytes=2-9"}) == (206, whole[2:10])
    assert ask(lake, path, token | {"Range": "bytes=-4"}) == (206, whole[-4:])
    assert ask(lake, path, token | {"Range": f"bytes={len(whole)}-"})[0] == 416
    assert [ask(lake, other_path, token)[0], ask(lake, path, login)[0], ask(lake, path, {})[0]] == [403] * 3
    assert (
        ask(lake, "/iceberg/v1/config", {"Authorization": f"Bearer {token['x-amz-security-token']}"})[0]
        == 401
    )
    folder = path.rsplit("/", 2)[0]
    other_name = other_path.split("/", 3)[3]
    for outside in (f"../{other_name}", f"metadata/%2e%2e/%2e%2e/{other_name}", "../../owners", "metadata"):
        assert ask(lake, f"{folder}/{outside}", token)[0] in (403, 404)
    lake.kraft("acls delete --principal cat --topic orders --operation read --execute --yes")
    eventually(lambda: ask(lake, path, token)[0], equal_to(403))


def test_a_token_ends_in_time_and_cannot_be_altered():
    now = [0.0]
    ann = LoginIdentity("User:ann")
    own, other = (tokens.Tokens(lambda: now[0], lambda: EMPTY_IMAGE) for _ in range(2))
    token = own.issue(login := own.login_of(ann), "folder")
    assert own.login_in(token, "folder").identity == ann
    assert [other.login_in(token, "folder"), own.login_in(token, "other")] == [None, None]
    assert [own.login_in(text, "folder") for text in ("", "é", token[:-3], token + "AAAA")] == [None] * 4
    now[0] = tokens.LIFETIME_SECONDS
    assert own.login_in(token, "folder") is None
    assert own.may_renew(login)
    now[0] = tokens.RENEWABLE_SECONDS
    assert not own.may_renew(login)


def test_tokens_are_renewed_until_the_password_changes(lake):
    def grant(form):
        return json.loads(ask(lake, "/iceberg/v1/oauth/tokens", {}, "POST", form)[1]).get("access_token")

    path, _ = opened(lake, "orders", reader(lake, "eve"))
    exchange = "grant_type=urn:ietf:params:oauth:grant-type:token-exchange&subject_token="
    renewed = grant(exchange + grant("client_id=eve&client_secret=s3cret"))
    bearer = {"Authorization": f"Bearer {renewed}"}
    (keys,) = json.loads(ask(lake, f"{TABLES}/orders/credentials", bearer)[1])["storage-credentials"]
    token = {"x-amz-security-token": keys["config"]["s3.session-token"]}
    assert [ask(lake, path, token)[0], ask(lake, f"{TABLES}/salaries/credentials", bearer)[0]] == [200, 403]
    assert grant(exchange + token["x-amz-security-token"]) is None
    lake.kraft("users set --execute --yes eve", input="another")
    eventually(lambda: ask(lake, path, token)[0], equal_to(403))
    assert (ask(lake, f"{TABLES}/orders", bearer)[0], grant(exchange + renewed)) == (401, None)


def test_the_answers_follow_the_rest_specification(lake):
    login = reader(lake, "fay")

    def answer(path):
        return json.loads(ask(lake, path, login)[1])

    assert answer("/iceberg/v1/namespaces?parent=topics") == {"namespaces": []}
    assert answer("/iceberg/v1/namespaces?parent=other")["error"]["type"] == "NoSuchNamespaceException"
    changes = answer("/iceberg/v1/namespaces/topics%1Forders/tables/changes")
    assert changes["error"]["type"] == "NoSuchTableException"
    assert answer("/iceberg/v1/other")["error"]["type"] == "NotFoundException"
    for _ in range(2):
        lake.kraft("produce salaries {}")
        lake.flush("salaries")
    lake.kraft("acls create --principal fay --topic salaries --operation read --execute")
    table = eventually(lambda: answer(f"{TABLES}/salaries?snapshots=refs").get("metadata"))
    assert [snapshot["snapshot-id"] for snapshot in table["snapshots"]] == [table["current-snapshot-id"]]


def test_the_http_apis_key_closes_the_catalog(lake):
    login = reader(lake, "dan")
    for value, status in (("false", 403), ("true", 200)):
        lake.kraft(f"configs set --cluster http.api.enable={value} --execute --yes")
        eventually(lambda: ask(lake, "/iceberg/v1/config", login)[0], equal_to(status))
