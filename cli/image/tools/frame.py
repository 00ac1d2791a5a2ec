"""The flags, the connection and the exit status that Kafka's tools share."""

import argparse
import asyncio
import json
import os
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, NoReturn

from cli.contexts.client_settings import (
    ADDRESS,
    canonical,
    of_connections,
    parse_client_file,
    read_properties_text,
    read_text,
)
from cli.frame.connection import checked_address
from cli.output import discard_output
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, explain_failure, invalid
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.safe_text import key_only
from kraft.admin.operations.target import Target
from kraft.process.complaints import FAILURE, complain
from kraft.process.name_lookups import run_with_lookups
from kraft.sdk.settings.parsing import parse_properties
from kraft.system.terminals import is_broken_pipe

KAFKA_VERSION: Final = "4.4.0"
"""The release whose tools these tools follow."""
PATIENCE: Final = 60.0
"""Seconds for which Kafka's tools wait for a broker. Init containers rely on that wait."""
_INTERRUPTED: Final = 130


class ToolParser(argparse.ArgumentParser):
    """A tool's flags. As in Kafka, no flag may be abbreviated, and a mistake has the exit status 1."""

    def __init__(self, name: str, instead: str) -> None:
        super().__init__(
            name,
            description=f"A subset of Kafka's tool. Use `{instead}` for everything else.",
            allow_abbrev=False,
        )
        self.instead = instead
        self.add_argument("--version", action="version", version=KAFKA_VERSION)

    def add_connection(self, *config_synonyms: str, address_synonyms: Iterable[str] = ()) -> None:
        """Add --bootstrap-server and --command-config."""
        self.add_argument("--bootstrap-server", *address_synonyms, metavar="HOST:PORT")
        self.add_argument("--command-config", *config_synonyms, metavar="FILE")

    def add_switches(self, *names: str) -> None:
        """Add flags without a value. A switch that is not given is None, like any other flag."""
        for name in names:
            self.add_argument(f"--{name}", action="store_true", default=None)

    def add_lists(self, *names: str) -> None:
        """Add flags that may be repeated."""
        for name in names:
            self.add_argument(f"--{name}", action="append", default=[])

    def one_of(self, options: argparse.Namespace, names: Sequence[str], noun: str = "action") -> str:
        """The only flag of `names` that is given, or exit."""
        given = [name for name in names if is_given(options, name)]
        if len(given) != 1:
            self.error(f"Command must include exactly one {noun}: {', '.join(f'--{name}' for name in names)}")
        return given[0]

    def refuse_beside(self, options: argparse.Namespace, name: str, others: Iterable[str]) -> None:
        """Exit if the flag `name` is given together with one of the `others`."""
        for other in others:
            if is_given(options, name) and is_given(options, other):
                self.error(f"--{other} cannot be used with --{name}")

    def read(self, arguments: list[str]) -> argparse.Namespace:
        """Parse the arguments, or exit with one line. Kafka takes `-topic` for `--topic`."""
        flags = self._option_string_actions
        options, unknown = self.parse_known_args(
            [
                f"-{argument}" if argument.startswith("-") and f"-{argument}" in flags else argument
                for argument in arguments
            ]
        )
        if unknown:
            # Only a flag is quoted, since a value may be a password.
            self.unsupported(unknown[0].partition("=")[0] if unknown[0].startswith("-") else "an argument")
        has_other_address = getattr(options, "bootstrap_controller", "") or getattr(options, "zookeeper", "")
        if getattr(options, "bootstrap_server", "") is None and not has_other_address:
            self.error("--bootstrap-server must be specified")
        return options

    def unsupported(self, what: str) -> NoReturn:
        """Exit, because Kafka's tool may have this feature, and this tool does not."""
        self.error(f"{what} is not supported in this image")

    def error(self, message: str) -> NoReturn:
        """Exit with one line. Also called by argparse."""
        sys.exit(complain(f"{self.prog}: {message}", advice=f"See --help, or use `{self.instead}`."))


def is_given(options: argparse.Namespace, name: str) -> bool:
    """Whether the command line has a flag."""
    return getattr(options, name.replace("-", "_")) not in (None, [])


def properties(texts: Iterable[str] | None, file: str | None = None) -> dict[str, str]:
    """The values of a properties file, and of a repeated `KEY=VALUE` flag. Raises OperationError."""
    of_file = parse_properties(read_properties_text(Path(file)), Path(file)) if file else {}
    values = {key: str(text) for key, text in of_file.items()}
    for text in texts or ():
        key, equals, value = text.partition("=")
        if not equals:
            raise invalid(f"{key_only(text)}: not of the form key=value")
        values[key.strip()] = value
    return values


def topic_pattern(text: str) -> re.Pattern[str]:
    """A regular expression for topics. As in Kafka, commas separate alternatives. Raises OperationError."""
    try:
        return re.compile(text.strip().replace(",", "|").replace(" ", "").strip("\"'"))
    except re.error:
        raise invalid(f"{text} is an invalid regex.") from None


def client_settings(options: argparse.Namespace, given: Mapping[str, str] | None = None) -> dict[str, str]:
    """All settings of --command-config and of `given`, with the address. Raises OperationError."""
    file = options.command_config and Path(options.command_config)
    settings = (parse_client_file(read_properties_text(file), file) if file else {}) | canonical(given or {})
    has_login = settings.keys() & {"sasl.jaas.config", "sasl.username"}
    if "SASL" in settings.get("security.protocol", "").upper():
        _use_kerberos_of_java()
        settings |= {} if has_login else _login_of_java(os.environ)
    # Kafka takes `PLAINTEXT://kafka:9092` and `:9092` too.
    listed = options.bootstrap_server or options.bootstrap_controller
    servers = (re.sub(r"^\w+://", "", server.strip()) for server in listed.split(","))
    address = ",".join(f"localhost{server}" if server.startswith(":") else server for server in servers)
    return settings | {ADDRESS: checked_address(address, "--bootstrap-server")}


def _login_of_java(environment: Mapping[str, str]) -> dict[str, str]:
    """The user in the section `KafkaClient` of the JAAS file that KAFKA_OPTS names. Raises OperationError."""
    from kraft.client.security.jaas import parse_sections
    from metadata.configs.sasl_keys import JAAS_FILE

    file = _files_of_java(environment).get(JAAS_FILE)
    try:
        modules = parse_sections(read_text(Path(file))).get("KafkaClient", []) if file else []
    except ValueError as error:
        raise invalid(f"the JAAS file of KAFKA_OPTS: {error}") from None
    named = modules[0].options if modules else {}
    if modules and modules[0].name == "Krb5LoginModule":
        options = " ".join(f"{key}={json.dumps(text, ensure_ascii=False)}" for key, text in named.items())
        return {"sasl.jaas.config": f"Krb5LoginModule required {options};"}
    return {f"sasl.{key}": named[key] for key in ("username", "password") if key in named}


def _use_kerberos_of_java() -> None:
    """Give the Kerberos library the krb5.conf that KAFKA_OPTS names."""
    from metadata.configs.sasl_keys import KRB5_FILE

    if file := _files_of_java(os.environ).get(KRB5_FILE):
        os.environ["KRB5_CONFIG"] = file


def _files_of_java(environment: Mapping[str, str]) -> dict[str, str]:
    from kraft.server.config.sources import from_environment

    given = from_environment({"KAFKA_OPTS": environment.get("KAFKA_OPTS", "")})
    return {key: setting.text for key, setting in given.items()}


@asynccontextmanager
async def connected(
    settings: Mapping[str, str], patience: float = PATIENCE, own: Mapping[str, str] | None = None
) -> AsyncIterator[Target]:
    """The open cluster, with the connection's part of `settings` and with `own`. Raises OperationError."""
    target = Target({**of_connections(settings), **(own or {})})

    async def attempt() -> OperationError | None:
        try:
            await target.open()
        except OperationError as error:
            if error.kind is not FailureKind.UNAVAILABLE:
                raise
            return error
        return None

    if failure := await repeat_until(attempt, lambda result: result is None, patience):
        raise failure
    async with target:
        yield target


def run_connected(options: argparse.Namespace, act: Callable[[Target], Awaitable[int | None]]) -> int:
    """Run `act` on the cluster that the flags name; returns the exit status."""

    async def work() -> int | None:
        async with connected(client_settings(options)) as target:
            return await act(target)

    return run_tool(work)


def run_tool(work: Callable[[], Awaitable[int | None]]) -> int:
    """Run `work`, and turn its outcome into Kafka's exit status."""

    async def run() -> int:
        status = await work()
        sys.stdout.flush()
        return status or 0

    try:
        return run_with_lookups(run())
    except KeyboardInterrupt, asyncio.CancelledError:
        return _INTERRUPTED
    except FAILURES as failure:
        if is_broken_pipe(failure):  # as in `| grep -q orders`, where Kafka's tools succeed
            discard_output()
            return 0
        return complain(str(explain_failure(failure)), FAILURE)
