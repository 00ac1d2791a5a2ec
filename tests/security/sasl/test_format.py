"""`kraft-node format`, and the users that a cluster begins with."""

import hashlib
import io
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from cli.app import app
from cli.format import parse_credential
from kraft.credentials.initial_users import INITIAL_USERS, initial_user, parse_initial_users
from kraft.process.usage import invoke
from kraft.server.data_directories import FormatError
from tests.security.sasl.logins import SETTINGS, SHA_256, SHA_512, RefusedError, node_config, running


@pytest.fixture
def format_node(tmp_path: Path) -> Callable[..., int]:
    node = ["--node-id", "1", "--log-dirs", str(tmp_path / "data"), "-t", SETTINGS["cluster.id"]]
    node += ["--set", f"cluster.secret={SETTINGS['cluster.secret']}"]
    return lambda *arguments: invoke(app, "kraft-node", ["format", *node, *arguments])


async def test_users_exist_at_the_first_start_and_stay_removed(tmp_path: Path, format_node: Any) -> None:
    users = tmp_path / "users"
    users.write_text(f'# first users\r\n{SHA_256}=[name=zoë, password="a,b]"]\r\n\r\n', "utf-8-sig")
    assert format_node("-S", f"{SHA_512}=[name=admin,password=hunter2]", "--add-scram-file", str(users)) == 0
    stored = tmp_path / "data" / INITIAL_USERS
    assert stored.stat().st_mode & 0o777 == 0o600
    assert "hunter2" not in stored.read_text()
    async with running(config := node_config(tmp_path / "data", {})) as node:
        await node.logged_in(SHA_512, "admin", "hunter2")
        await node.set_password(SHA_512, "admin", None)
    async with running(config) as node:
        await node.logged_in(SHA_256, "zoë", "a,b]")
        with pytest.raises(RefusedError):
            await node.logged_in(SHA_512, "admin", "hunter2")


def test_a_formatted_directory_keeps_its_users(
    tmp_path: Path, format_node: Any, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"SCRAM-SHA-512=[name=ann,password=a]")))
    assert format_node("--add-scram-file", "-") == 0
    other = ("-S", f"{SHA_512}=[name=eve,password=e]")
    assert format_node(*other) == 1
    assert "is already formatted" in capsys.readouterr().err
    assert format_node(*other, "--ignore-formatted") == 0
    assert "no users added" in capsys.readouterr().out
    assert [each.name for each in parse_initial_users((tmp_path / "data" / INITIAL_USERS).read_text())] == [
        "ann"
    ]


def test_a_salted_password_gives_the_credential_of_its_password() -> None:
    salted = b64encode(hashlib.pbkdf2_hmac("sha256", b"pw", b"salt", 8192)).decode()
    text = f'{SHA_256}=[name=ann,iterations=8192,salt="c2FsdA==",saltedpassword="{salted}"]'
    assert parse_credential(text) == initial_user("ann", "pw", SHA_256, 8192, b"salt")


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ("hunter2", "not of the form"),
        ("SCRAM-SHA-1=[name=a,password=hunter2]", "the mechanism must be"),
        (f"{SHA_256}=[password=hunter2]", "give a name"),
        (f"{SHA_256}=[name=a,password=x,hunter2]", "double quotes"),
        (f"{SHA_256}=[name=a,password=x,hunter2=y]", "double quotes"),
        (f"{SHA_256}=[name=a,password=]", "the password is empty"),
        (f"{SHA_256}=[name=,password=hunter2]", "a name must have 1 to"),
        (f"{SHA_256}=[name=a,password=hunter2,iterations=1]", "4096 to 16384"),
        (f"{SHA_256}=[name=a,password=x,iterations=hunter2]", "not a number"),
        (f"{SHA_256}=[name=a,password=x,salt=hunter2!]", "not base64"),
        (f"{SHA_256}=[name=a,saltedpassword=hunter22]", "needs its salt"),
        (f"{SHA_256}=[name=ann,password=hunter2]", f"already has a {SHA_256} password"),
    ],
)
def test_a_wrong_entry_gets_one_line_and_formats_nothing(
    tmp_path: Path, format_node: Any, capsys: pytest.CaptureFixture[str], entry: str, reason: str
) -> None:
    assert format_node("-S", f"{SHA_256}=[name=ann,password=a]", "-S", entry) != 0
    (line,) = capsys.readouterr().err.splitlines()
    assert reason in line
    assert "number 2" in line
    assert "hunter2" not in line
    assert not (tmp_path / "data").exists()


async def test_a_damaged_file_of_users_stops_the_start(tmp_path: Path, start: Any) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / INITIAL_USERS).write_text('[{"name": "ann"')
    with pytest.raises(FormatError, match="is damaged"):
        await start()
