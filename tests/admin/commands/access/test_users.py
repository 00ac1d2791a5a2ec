"""`kraft users`."""

import io
import os
import termios

import pytest

from cli.embedded import complete, run
from cli.terminal.streams import Terminal
from tests.admin.support import only_apache
from tests.waiting import eventually


def credentials(cli, user: str) -> list[str]:
    return [row.removeprefix(f"{user} ") for row in cli("users list").rows if row.startswith(user)]


def test_a_user_is_created_changed_and_deleted(cli, name, tmp_path):
    created = cli("users set", name, input="s3cret\n")
    assert "older brokers" not in created.stderr
    (tmp_path / "password").write_text("other\n")
    added = cli(
        f"users set {name} --mechanism scram-sha-256 --iterations 5000 --password-file", tmp_path / "password"
    )
    assert f"SCRAM-SHA-512 password of {name} is unchanged" in added.stderr
    assert len(cli.json("users set", name, input="third")["changed"]) == 2
    assert credentials(cli, name) == ["SCRAM-SHA-256 5000", "SCRAM-SHA-512 4096"]
    assert complete(["users", "delete"], name[:-1]) == [name]
    assert f"'{name}'?" in cli("users delete", f"{name}x", status=1).stderr
    cli("users delete", name)
    assert credentials(cli, name) == []


@only_apache
def test_only_the_latest_password_logs_in(cli, name, login, tmp_path):
    def wait_for_status(password: str, status: int) -> None:
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            flags = login(name, password, mechanism)
            eventually(lambda flags=flags: cli("groups list", *flags, status=None).status == status)

    cli("users set --mechanism SCRAM-SHA-256 --mechanism SCRAM-SHA-512", name, input="\ufeffpä ß\r\n")
    wait_for_status("pä ß", 0)
    (tmp_path / "password").write_text("second\n", "utf-8-sig")
    cli("users set", name, "--password-file", tmp_path / "password")
    wait_for_status("pä ß", 5)
    wait_for_status("second", 0)
    cli("users delete", name)
    wait_for_status("second", 5)


@pytest.mark.parametrize(("typed", "status"), [(b"same\nsame\n", 0), (b"same\nother\n", 2)])
def test_a_terminal_asks_twice_without_echo_and_is_restored(cli, name, typed, status):
    echoes = []

    def has_echo() -> bool:
        return bool(termios.tcgetattr(stdin)[3] & termios.ECHO)

    class Screen(io.StringIO):
        def write(self, text: str) -> int:
            if text.endswith(": "):
                echoes.append(has_echo())
            return super().write(text)

    near, far = os.openpty()
    with open(near, "wb", buffering=0) as keyboard, open(far) as stdin:
        keyboard.write(typed)
        assert run(["users", "set", name], Terminal(io.StringIO(), Screen(), stdin)) == status
        assert [*echoes, has_echo()] == [False, False, True]
    assert bool(credentials(cli, name)) == (status == 0)


def test_mistakes_create_no_user(cli, name):
    for flags, password in (
        ("", "\n"),
        ("", "x" * 5000),
        ("--iterations 1", "x"),
        ("--mechanism PLAIN", "x"),
    ):
        assert len(cli(f"users set {name} {flags}", input=password, status=2).stderr.splitlines()) == 1
    assert credentials(cli, name) == []


def test_a_byte_order_mark_is_no_password(cli, name, tmp_path):
    (tmp_path / "password").write_text("\n", "utf-8-sig")
    cli("users set", name, "--password-file", tmp_path / "password", status=2)
    cli("users set", name, input="\ufeff\n", status=2)


def test_a_protected_cluster_asks_first(protected_cli, name):
    for verb in ("set", "delete"):
        protected_cli("users", verb, name, input="s3cret", status=7)
        protected_cli("users", verb, name, "--confirm", "live", input="s3cret")
