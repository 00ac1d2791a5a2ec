"""`kraft-node format`: prepare a node's directories, with the users that the cluster begins with."""

import hashlib
import os
import re
import sys
from base64 import b64decode
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from cli.configs import report_mistakes
from cli.frame.changes import ChangeMode
from cli.kafka_data import has_kafka_logs, refuse_kafka_data
from cli.node_files import creating_node_files
from cli.run import RunOptions, gather_config
from cli.terminal.streams import current_terminal
from kafkawire.access.scram_keys import DIGESTS, MIN_ITERATIONS, keys_of
from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.credentials.initial_users import InitialUser, check_credential, initial_user, write_initial_users
from kraft.process.complaints import complain
from kraft.server.config import ConfigError, NodeConfig
from kraft.server.config.files import read_text
from kraft.server.config.start import identity_exists
from kraft.server.data_directories import FormatError, claim_directories, directories_of, locked_directories
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.storage import LocalStorage

_FORM: Final = "SCRAM-SHA-512=[name=alice,password=secret]"
_OPTIONS: Final = ("name", "password", "iterations", "salt", "saltedpassword")
_OPTION: Final = r'\s*+(\w++)\s*+=\s*+(?:"(.*?)"|([^,]*?))\s*+(?:,|\Z)'
_MAX_INPUT: Final = 1 << 20


class FormatOptions(msgspec.Struct, frozen=True):
    """The command line of `format`. `node` says which node is meant."""

    node: RunOptions
    credentials: tuple[str, ...]
    credentials_file: Path | None
    ignore_formatted: bool


@creating_node_files()
def run_format(options: FormatOptions, mode: ChangeMode) -> int:
    """Format the node's directories; returns the exit status."""
    try:
        config = gather_config(options.node, os.environ)
        users = _read_users(options)
    except ConfigError as error:
        return report_mistakes(error)
    try:
        if mode.is_preview:
            is_formatted = _formatted(config, ignore_formatted=options.ignore_formatted)
            lines = [
                f"would {'skip' if skipped else 'format'} {directory}"
                for directory, skipped in is_formatted.items()
            ]
        else:
            lines = format_directories(config, users, ignore_formatted=options.ignore_formatted)
    except (FormatError, ValueError) as error:
        return complain(str(error))
    except OSError as error:
        return complain(f"{config.metadata_dir}: {error.strerror}")
    current_terminal().show(lines)
    if mode.is_preview:
        current_terminal().note(mode.preview_note("format the directories"))
    return 0


def format_directories(config: NodeConfig, users: list[InitialUser], *, ignore_formatted: bool) -> list[str]:
    """Format the directories; returns the lines to print. Raises FormatError, ValueError, OSError."""
    if any(map(has_kafka_logs, directories_of(config))):
        return [f"skipped {directory}" for directory in _formatted(config, ignore_formatted=ignore_formatted)]
    with locked_directories(directories_of(config)):
        return _format(config, users, ignore_formatted=ignore_formatted)


def _formatted(config: NodeConfig, *, ignore_formatted: bool) -> dict[str, bool]:
    """Whether each directory is formatted. Raises FormatError if one is, unless `ignore_formatted`.

    Beside the logs of Apache Kafka, nothing is formatted.
    """
    is_formatted = {
        directory: identity_exists(Path(directory, META_PROPERTIES)) for directory in directories_of(config)
    }
    if not all(is_formatted.values()):
        refuse_kafka_data(is_formatted)
    if not ignore_formatted and (
        formatted := [directory for directory in is_formatted if is_formatted[directory]]
    ):
        raise FormatError(
            f"{formatted[0]}: is already formatted. Pass --ignore-formatted to skip such directories. "
            "`kraft users set` adds users to a running cluster."
        )
    return is_formatted


def _format(config: NodeConfig, users: list[InitialUser], *, ignore_formatted: bool) -> list[str]:
    is_formatted = _formatted(config, ignore_formatted=ignore_formatted)
    notes = []
    if users and not config.is_controller:
        notes = ["no users added: a broker gets its users from the controllers"]
    elif users and identity_exists(Path(config.metadata_dir, META_PROPERTIES)):
        notes = ["no users added: the metadata directory is already formatted"]
    elif users:
        write_initial_users(config.metadata_dir, users)  # first, so that no directory is formatted without
        notes = [f"added {user.name} with {user.mechanism}" for user in users]
    cluster_id = claim_directories(LocalStorage(), config).cluster_id
    return [
        f"skipped {directory}"
        if skipped
        else f"formatted {directory} for node {config.node_id} of cluster {cluster_id}"
        for directory, skipped in is_formatted.items()
    ] + notes


def _read_users(options: FormatOptions) -> list[InitialUser]:
    """Raises ConfigError, whose lines quote nothing: any part of a mistyped entry may be a password."""
    users: dict[tuple[str, str], InitialUser] = {}
    mistakes = []
    for origin, text in _entries(options):
        try:
            user = parse_credential(text)
        except ValueError as error:
            mistakes.append(f"{origin}: {error}.")
        else:
            if users.setdefault((user.name, user.mechanism), user) is not user:
                mistakes.append(
                    f"{origin}: {user.name} already has a {user.mechanism} password. Give only one."
                )
    if mistakes:
        raise ConfigError(*mistakes)
    return list(users.values())


def _entries(options: FormatOptions) -> Iterator[tuple[str, str]]:
    for number, text in enumerate(options.credentials, 1):
        yield f"--add-scram number {number}", text
    if options.credentials_file is None:
        return
    name = str(options.credentials_file)
    if name == "-":
        name = "standard input"
        data = sys.stdin.buffer.read(_MAX_INPUT + 1)
        if len(data) > _MAX_INPUT:
            raise ConfigError(f"{name}: has more than 1 MiB. Give one line for each user.")
        try:
            text = decode_text(data)
        except NotTextError as error:
            raise ConfigError(f"cannot read {name}: {error}. Save it as UTF-8.") from None
    else:
        text = read_text(name)
    lines = enumerate((line.strip() for line in re.split(r"\r\n?|\n", text)), 1)
    entries = [(f"{name}:{number}", line) for number, line in lines if line and not line.startswith("#")]
    if not entries:
        raise ConfigError(f"{name}: has no user. Write lines like {_FORM}.")
    yield from entries


def parse_credential(text: str) -> InitialUser:
    """Parse Kafka's form of `--add-scram`. A value in quotes may have commas. Raises ValueError."""
    entry = re.fullmatch(r"([\w-]+)=\[(.*)\]", text.strip(), re.DOTALL)
    if entry is None:
        raise ValueError(f"not of the form {_FORM}")
    mechanism = entry[1]
    values = _options(entry[2])
    if "name" not in values or ("password" in values) == ("saltedpassword" in values):
        raise ValueError("give a name, and either password or saltedpassword")
    if not re.fullmatch(r"[0-9]{1,9}", rounds := values.get("iterations", str(MIN_ITERATIONS))):
        raise ValueError("iterations is not a number")
    name = values["name"]
    iterations = int(rounds)
    salt = _decoded(values, "salt")
    if "password" in values:
        return initial_user(name, values["password"], mechanism, iterations, salt)
    check_credential(name, mechanism, iterations)
    salted = _decoded(values, "saltedpassword") or b""
    if salt is None or len(salted) != hashlib.new(DIGESTS[mechanism]).digest_size:
        raise ValueError(f"saltedpassword needs its salt, and must be made for {mechanism}")
    return InitialUser(name, mechanism, salt, *keys_of(mechanism, salted), iterations)


def _options(text: str) -> dict[str, str]:
    values: dict[str, str] = {}
    position = 0
    option = re.compile(_OPTION, re.DOTALL)
    while position < len(text):
        found = option.match(text, position)
        if found is None or found[1] not in _OPTIONS or found[1] in values:
            raise ValueError(
                f"the options are {', '.join(_OPTIONS)}, each once. Put a value with commas in double quotes"
            )
        values[found[1]] = found[3] if found[2] is None else found[2]
        position = found.end()
    return values


def _decoded(values: dict[str, str], name: str) -> bytes | None:
    try:
        return (
            b64decode(values[name] + "=" * (-len(values[name]) % 4), validate=True)
            if name in values
            else None
        )
    except ValueError:
        raise ValueError(f"{name} is not base64") from None
