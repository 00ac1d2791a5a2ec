"""Finds what a service's commands declare: the start of a broker, its files, topics and SCRAM users."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from cli.dev.compose.file.container_files import CopiedFiles, WrittenFile
from cli.dev.compose.file.shell import UNKNOWN, Command
from cli.format import parse_credential
from cli.image.first_topics import FirstTopic
from kraft.credentials.initial_users import InitialUser

_START_SCRIPT: Final = re.compile(
    r"(.*/)?(kafka-server-start|start-kafka)(\.sh)?|/etc/(confluent|kafka)/docker/(run|launch)"
    r"|(/opt/bitnami/scripts/kafka)?/run\.sh"
)
_ENTRY_POINT: Final = re.compile(r"(/opt/bitnami/scripts/kafka)?/(__cacert_)?entrypoint\.sh")
WAITING_AND_PRINTING: Final = re.compile(
    r"echo|printf|sleep|wait|set|true|false|exit|break|continue|trap|cd|test|\[+|:|nc|grep|tail|cub|dub|ub"
    r"|ls|chmod|chown|mkdir|kafka-broker-api-versions|kafka-cluster|configure|ensure|bash-config"
)
_TOPIC_NAME: Final = re.compile(r"[\w.-]{1,249}", re.ASCII)
_SCRAM_ENTRY: Final = re.compile(r"(SCRAM-SHA-\d+)=\[([^\]]*)\]")


class Declared(NamedTuple):
    """A topic or a user, with the address at which its command finds the cluster."""

    address: str
    resource: FirstTopic | InitialUser


class Script(msgspec.Struct):
    """`start` is the command that starts a broker. `left_out` names the programs whose work is not done."""

    start: Command | None = None
    before_start: list[Command] = []
    has_several_starts: bool = False
    files: list[WrittenFile | CopiedFiles] = []
    declared: list[Declared] = []
    left_out: list[str] = []


def read_script(commands: Sequence[Command]) -> Script:
    """Sort a service's commands. A declaration that only a run could complete is left out whole."""
    script = Script()
    for command in commands:
        paths = command.arguments[:1] or ["/run.sh"] if _ENTRY_POINT.fullmatch(command.path) else []
        if paths[:1] and _START_SCRIPT.fullmatch(paths[0]):
            command = command._replace(path=paths[0], arguments=command.arguments[1:])  # noqa: PLW2901
        if _START_SCRIPT.fullmatch(command.path):
            script.has_several_starts |= script.start is not None
            script.start = command
            continue
        if script.start is None:
            script.before_start.append(command)
        if (file := _written_file(command)) is not None:
            script.files.append(file)
            script.left_out += [command.program] if file.text is None else []
        elif copies := _copied_files(command):
            script.files += copies
        elif not WAITING_AND_PRINTING.fullmatch(command.program):
            flags = flags_of(command.arguments)
            address = _last(flags, "bootstrap-server") or _last(flags, "zookeeper")
            try:
                script.declared += [
                    Declared(address, resource) for resource in _resources(command.program, flags)
                ]
            except ValueError:
                script.left_out.append(command.program.replace(UNKNOWN, "…"))
    return script


def is_understood(command: Command) -> bool:
    """Whether `Script.files` has all that the command does."""
    return _written_file(command) is not None or bool(_copied_files(command))


def _written_file(command: Command) -> WrittenFile | None:
    """The file that `echo`, `printf` or `cat` writes, as scripts do for JAAS files and settings."""
    path = command.redirections.get(">") or command.redirections.get(">>", "")
    if (
        command.program not in {"echo", "printf", "cat"}
        or not path.startswith("/")
        or path.startswith("/dev/")
    ):
        return None
    match command.program, list(command.arguments):
        case "echo", ["-e", *words]:
            text = _unescaped(" ".join(words)) + "\n"
        case "echo", ["-n", *words]:
            text = " ".join(words)
        case "echo", words:
            text = " ".join(words) + "\n"
        case "printf", [pattern] if "%" not in pattern:
            text = _unescaped(pattern)
        case "cat", []:
            text = command.redirections.get("<<", UNKNOWN)
        case _:
            text = UNKNOWN
    is_known = command.is_certain and UNKNOWN not in text
    return WrittenFile(path, text if is_known else None, is_appended=">>" in command.redirections)


def _copied_files(command: Command) -> list[CopiedFiles]:
    paths = [argument for argument in command.arguments if not argument.startswith("-")]
    are_known = all(path.startswith("/") and UNKNOWN not in path for path in paths)
    is_recursive = any(re.fullmatch(r"-\w*[raR]\w*", argument) for argument in command.arguments)
    if command.program not in {"cp", "ln"} or not are_known or is_recursive:
        return []
    return [CopiedFiles(path, paths[-1], command.is_certain) for path in paths[:-1]]


def _unescaped(text: str) -> str:
    return re.sub(r"\\([nt\\])", lambda found: {"n": "\n", "t": "\t"}.get(found[1], "\\"), text)


def flags_of(arguments: Sequence[str]) -> dict[str, list[str]]:
    """The values of each flag of a tool of Kafka, which takes one or two dashes. A switch has no value."""
    flags: dict[str, list[str]] = {}
    values: list[str] = []
    for argument in map(str.strip, arguments):
        if found := re.fullmatch(r"--?([A-Za-z][\w.-]*)(?:=(.*))?", argument, re.DOTALL):
            values = flags.setdefault(found[1], [])
            argument = found[2] or ""  # noqa: PLW2901
        if argument:
            values.append(argument)
            values = []
    return flags


def _resources(program: str, flags: Mapping[str, list[str]]) -> list[FirstTopic | InitialUser]:
    """Raises ValueError if the command does more than its resources say."""
    if program in {"kafka-topics", "kafka-configs", "kafka-acls"} and flags.keys() & {"list", "describe"}:
        return []
    if program == "kafka-topics" and "create" in flags and "replica-assignment" not in flags:
        return [_topic(flags)]
    if program == "kafka-storage":
        return [
            parse_credential(_known(credential))
            for credential in flags.get("add-scram", []) + flags.get("S", [])
        ]
    if program == "kafka-configs" and "add-config" in flags:
        return list(_users(flags))
    raise ValueError(program)


def _topic(flags: Mapping[str, list[str]]) -> FirstTopic:
    if not _TOPIC_NAME.fullmatch(name := _last(flags, "topic")):
        raise ValueError(name)
    partitions, factor = (int(_last(flags, flag) or -1) for flag in ("partitions", "replication-factor"))
    configs = dict(_known(config).split("=", 1) for config in flags.get("config", []))
    return FirstTopic(name, partitions, factor, configs)


def _users(flags: Mapping[str, list[str]]) -> Iterator[InitialUser]:
    name = _last(flags, "user") or _last(flags, "entity-name")
    entries = _last(flags, "add-config")
    if _SCRAM_ENTRY.sub("", entries).strip(", "):
        raise ValueError("more than passwords")
    for mechanism, options in _SCRAM_ENTRY.findall(entries):
        yield parse_credential(_known(f'{mechanism}=[name="{name}",{options}]'))


def _last(flags: Mapping[str, list[str]], name: str) -> str:
    return flags[name][-1] if flags.get(name) else ""


def _known(text: str) -> str:
    if UNKNOWN in text:
        raise ValueError("only a run could tell")
    return text
