"""A MariaDB server on loopback, with a binary log and the table `shop.numbers`."""

import contextlib
import getpass
import os
import shutil
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from interop.jvm import serving
from interop.move.commands import output_of
from interop.targets import Unavailable
from kraft.launch.children import reserve_port

HOST = "127.0.0.1"
USER = "debezium"
PASSWORD = "debezium"

_PROGRAMS = ("mariadbd", "mariadb-install-db", "mariadb")
_SMALL_FILES = ("--innodb-log-file-size=8M", "--innodb-buffer-pool-size=32M")
_SETUP = f"""
    CREATE USER {USER}@'{HOST}' IDENTIFIED BY '{PASSWORD}';
    GRANT SELECT, RELOAD, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {USER}@'{HOST}';
    CREATE DATABASE shop;
    CREATE TABLE shop.numbers (number INT PRIMARY KEY);
"""


@dataclass(frozen=True, slots=True)
class Database:
    """A running server. The methods raise MoveError."""

    port: int
    socket: Path

    async def insert(self, numbers: range) -> None:
        """Add a row for each number, in one transaction."""
        rows = ",".join(f"({number})" for number in numbers)
        await self.execute(f"INSERT INTO shop.numbers (number) VALUES {rows}")

    async def add_column(self, name: str) -> None:
        """Change the table. Debezium can read later rows only with this change in its schema history."""
        await self.execute(f"ALTER TABLE shop.numbers ADD COLUMN {name} INT")

    async def execute(self, statements: str) -> None:
        """Run SQL as the administrator."""
        client = [_path("mariadb"), "--no-defaults", f"--socket={self.socket}", "--user=root"]
        await output_of([*client, "--execute", statements])


def check_installed() -> None:
    """Raises Unavailable unless MariaDB is installed."""
    for program in _PROGRAMS:
        _path(program)


@contextlib.asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Database]:
    """A new server with its files in `directory`. Raises StartError or MoveError."""
    directory.mkdir()
    database = Database(reserve_port(HOST), directory / "socket")
    options = [
        "--no-defaults",
        f"--datadir={directory / 'data'}",
        f"--user={getpass.getuser()}",
        *_SMALL_FILES,
    ]
    accounts = ["--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve"]
    await output_of([_path("mariadb-install-db"), *options, *accounts])
    network = [f"--bind-address={HOST}", f"--port={database.port}", f"--socket={database.socket}"]
    binary_log = ["--log-bin=binlog", "--binlog-format=ROW", "--server-id=1"]
    command = [_path("mariadbd"), *options, *network, "--skip-name-resolve", *binary_log]
    async with serving(command, directory / "mariadb.log", b"ready for connections"):
        await database.execute(_SETUP)
        yield database


def _path(program: str) -> str:
    # Debian puts the server into /usr/sbin, which only root has in its PATH.
    path = shutil.which(program, path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))
    if path is None:
        raise Unavailable(f"{program} is not installed. Install mariadb-server-core and mariadb-client-core.")
    return path
