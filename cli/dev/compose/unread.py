"""Finds the parts of a service that may change its settings, and that `dev` cannot read.

The image's defaults describe an open broker. They may therefore fill in a setting only if everything that
could have set it was read. Each function here yields a few words for each part that was not.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final

from cli.dev.compose.file.container_files import ContainerFiles, mount_of, mount_point
from cli.dev.compose.file.service import Service
from cli.dev.compose.file.shell import UNKNOWN, Command, commands_of
from cli.dev.compose.kinds import Kind, KnownService
from cli.dev.compose.scripts import WAITING_AND_PRINTING, is_understood

SETTINGS_FILES: Final = (
    "/etc/kafka/kafka.properties",
    "/etc/kafka/docker/server.properties",
    "/mnt/shared/config/server.properties",
    "/opt/kafka/config/server.properties",
    *(
        f"{at}/bitnami/kafka/config/{inner}server.properties"
        for at in ("", "/opt")
        for inner in ("", "kraft/")
    ),
)
"""The images read these files, although no command names them."""
_NAMES_SETTINGS: Final = re.compile(
    rf"(?<!client)(?<!log4j)\.properties|\bconfig\b|/etc/kafka/?$|KAFKA_\w+=|{UNKNOWN}"
)
_NAMES_LOGINS: Final = re.compile(r"\.conf\b|jaas")
_WRITES_WHAT_IT_NAMES: Final = re.compile(
    r"sed|awk|cp|ln|mv|rm|tee|touch|tar|unzip|envsubst|dub|ub|curl|wget|keytool|openssl"
    r"|apt(-get)?|apk|yum|(micro)?dnf|install_packages|rpm|dpkg|gpg|pip3?|useradd|groupadd"
)
_WRITES_NOTHING: Final = re.compile(
    r"kafka-[a-z-]+|zookeeper-[a-z-]+|cat|date|hostname|id|pwd|whoami|ulimit"
    r"|head|cut|tr|wc|stat|sync|which|uname|seq|getent|basename|dirname"
)
_SCRIPT_OF_IMAGE: Final = re.compile(
    r"/etc/(confluent|kafka)/docker/(run|launch|configure\w*|ensure|bash-config|kafka\.properties\.template)"
    r"|/opt/bitnami/scripts/.+|/docker-entrypoint-initdb\.d(/.+)?|/(run|entrypoint)\.sh|/usr/bin/start-kafka\.sh"
)


def unread_commands(known: KnownService) -> Iterator[str]:
    """The steps of the build, and the commands up to the start of the server."""
    service = known.service
    script = known.script
    yield from service.built.unread
    for step in service.built.steps:
        for command in commands_of(service, ["sh", "-c", step]):
            if _may_change_settings(command, is_read=False):
                yield f"RUN {_shown(command.program)} in its Dockerfile"
    for command in script.before_start:
        if _may_change_settings(command, is_read=is_understood(command)):
            yield f"the command {_shown(command.program)}"
    if script.has_several_starts:
        yield "which of its start commands runs"
    elif service.command_line and script.start is None:
        yield "how its command starts the server"


def unread_files(known: KnownService, files: ContainerFiles, others: Sequence[KnownService]) -> Iterator[str]:
    """The files that the image would read or run, and whose content `dev` does not know."""
    service = known.service
    yield from (f"the file {_shown(path)}" for path in files.unknown() if _NAMES_SETTINGS.search(path))
    for path in filter(_SCRIPT_OF_IMAGE.fullmatch, service.mounts):
        if not any(path in word for word in service.command_line):
            yield f"the script {path}"
    for path in SETTINGS_FILES:
        if files.copy(path) is None and _is_expected(service, path, others):
            yield f"the file {path}"
    if service.environment.get("CUSTOM_INIT_SCRIPT"):
        yield "CUSTOM_INIT_SCRIPT"
    if service.has("volumes_from"):
        yield "volumes_from"


def _is_expected(service: Service, path: str, others: Sequence[KnownService]) -> bool:
    """Whether a file is mounted by its name, is unreadable, or lies where another service may write it."""
    if (point := mount_point(service, path)) is None:
        return False
    mount = mount_of(service, path)
    origin = service.origins.get(point)
    if point == path or (mount is not None and posixpath.lexists(mount)):
        return True
    writers = (known.service for known in others if known.kind not in {Kind.NODE, Kind.ZOOKEEPER})
    return origin is not None and any(writer.writes_to(origin) for writer in writers)


def _may_change_settings(command: Command, *, is_read: bool) -> bool:
    """A known program changes only the files that it names. Any other program may change everything.

    A text that is written to a script of the image will run. Many files add `kafka-storage format` in this
    way, which only reads the settings.
    """
    target = command.redirections.get(">") or command.redirections.get(">>", "")
    if _SCRIPT_OF_IMAGE.fullmatch(target):
        text = " ".join([*command.arguments, command.redirections.get("<<", "")])
        assigns = re.search(r"KAFKA_\w+=", text) is not None
        edits = ".properties" in re.sub(r"kafka-storage(\.sh)? format[^;&|\n]*", "", text)
        return assigns or edits or not is_read
    if is_read:
        return False
    if _names_input(target):
        return True
    if _WRITES_WHAT_IT_NAMES.fullmatch(command.program):
        return any(map(_names_input, command.arguments))
    is_harmless = WAITING_AND_PRINTING.fullmatch(command.program) or _WRITES_NOTHING.fullmatch(
        command.program
    )
    return not is_harmless and not _SCRIPT_OF_IMAGE.fullmatch(command.path)


def _names_input(word: str) -> bool:
    """A JAAS file that was edited unseen may have a placeholder, which would then serve as a password."""
    return bool(_NAMES_SETTINGS.search(word) or _NAMES_LOGINS.search(word))


def _shown(word: str) -> str:
    return word.replace(UNKNOWN, "…")
