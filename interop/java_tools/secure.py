"""Runs the cases of a secured run with Kafka's console tools and `--command-config`."""

import re
from pathlib import Path

from interop import apache_kafka
from interop.java_tools.tools import ToolError, Tools, code_of, tools_for
from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import Deadline, Unexpected, expect, refused
from kafkawire.errors import ErrorCode

_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


class _Secured:
    """The tools with a case's properties."""

    def __init__(self, tools: Tools, case: Case) -> None:
        self._tools = tools
        self._case = case

    def run(self, tool: str, *arguments: str, given: str = "") -> str:
        self._tools.bootstrap = self._case.bootstrap
        return self._tools.run(tool, "--command-config", self._case.properties, *arguments, given=given)

    def shows(self, wanted: str, tool: str, *arguments: str, present: bool = True) -> None:
        """Repeat a listing until it has, or lacks, a text. A broker learns of a change a little later."""
        deadline = Deadline()
        while (wanted in self.run(tool, *arguments)) != present:
            deadline.left(f"{wanted} in the output of {tool}")

    def logs_in(self, login: str) -> bool:
        """Whether the listener accepts a SCRAM login with these JAAS options."""
        own = Path(self._case.properties).read_text(encoding="utf-8")
        properties = self._tools.file(f"{own}sasl.jaas.config={_SCRAM} {login};\n")
        try:
            self._tools.run("topics", "--command-config", properties, "--list")
        except ToolError as error:
            if error.code is not ErrorCode.SASL_AUTHENTICATION_FAILED:
                raise
            return False
        return True


def _metadata(tools: _Secured, case: Case) -> None:
    expect(
        "one partition", "PartitionCount: 1" in tools.run("topics", "--describe", "--topic", case.topic), True
    )


def _produce(tools: _Secured, case: Case) -> None:
    tools.run("console-producer", "--topic", case.topic, "--sync", given=f"{case.value}\n")


def _consume(tools: _Secured, case: Case) -> None:
    reading = ["--group", case.group, "--from-beginning", "--max-messages", "1"]
    expect("value", tools.run("console-consumer", "--topic", case.topic, *reading), f"{case.value}\n")


def _acls(tools: _Secured, _: Case) -> None:
    rule = [
        "--allow-principal",
        "User:bob",
        "--topic",
        "bob-",
        "--resource-pattern-type",
        "prefixed",
        "--producer",
    ]
    listing = ["--list", "--topic", "bob-orders", "--resource-pattern-type", "match"]
    tools.run("acls", "--add", *rule)
    tools.shows("principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW", "acls", *listing)
    tools.run("acls", "--remove", "--force", *rule)
    tools.shows("User:bob", "acls", *listing, present=False)


def _users(tools: _Secured, _: Case) -> None:
    bob = ["--entity-type", "users", "--entity-name", "bob"]
    login = 'username="bob" password="bob-secret"'
    tools.run(
        "configs", "--alter", *bob, "--add-config", "SCRAM-SHA-512=[iterations=8192,password=bob-secret]"
    )
    tools.shows("SCRAM-SHA-512=iterations=8192", "configs", "--describe", *bob)
    expect("the new user logs in", tools.logs_in(login), True)
    tools.run("configs", "--alter", *bob, "--delete-config", "SCRAM-SHA-512")
    if tools.logs_in(login):
        raise refused("the deleted user")


def _quotas(tools: _Secured, _: Case) -> None:
    for entity, quota in (
        (["--user", "carol", "--client", "app"], "producer_byte_rate=1024"),
        (["--ip", "192.0.2.1"], "connection_creation_rate=10"),
    ):
        tools.run("configs", "--alter", *entity, "--add-config", quota)
        tools.shows(quota, "configs", "--describe", *entity)


def _tokens(tools: _Secured, case: Case) -> None:
    printed = tools.run("delegation-tokens", "--create", "--max-life-time-period", "-1")
    found = re.search(r"^(\S{22}) +(\S{80,})", printed, re.MULTILINE)
    if found is None:
        raise Unexpected(f"no token in {printed!r}")
    token, hmac = found.groups()
    login = f'username="{token}" password="{hmac}" tokenauth="true"'
    # Without an owner the tool asks for an empty list of owners, which matches no token.
    tools.shows(token, "delegation-tokens", "--describe", "--owner-principal", f"User:{case.username}")
    expect("the token logs in", tools.logs_in(login), True)
    tools.run("delegation-tokens", "--renew", "--renew-time-period", "-1", "--hmac", hmac)
    tools.run("delegation-tokens", "--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    if tools.logs_in(login):
        raise refused("the expired token")


_ACTIONS = {
    "metadata": _metadata,
    "produce": _produce,
    "consume": _consume,
    "acls": _acls,
    "users": _users,
    "quotas": _quotas,
    "tokens": _tokens,
}


def main() -> None:
    """Run and report all cases."""
    with tools_for("", "", 1) as tools:

        def attempt(case: Case) -> None:
            _ACTIONS[case.action](_Secured(tools, case), case)

        library = ("kafka-tools", apache_kafka.version(Path("jars")))
        walk_cases(library, dict.fromkeys(_ACTIONS, attempt), code_of)


if __name__ == "__main__":
    main()
