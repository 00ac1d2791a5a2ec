"""A PostgreSQL server on loopback, for one trial or test. Such a test has the marker `tools`."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from interop.targets import Unavailable
from kraft.launch.children import reserve_port
from kraft.system import posix


def _programs() -> Path:
    """The folder of the server's programs, which Debian keeps off the PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not found:
        raise Unavailable("PostgreSQL is missing. Install Debian's postgresql.")
    return Path(found).resolve().parent


@contextmanager
def postgres_server(**settings: object) -> Iterator[int]:
    """Run a server, and give its port. The user `postgres` needs no password for the database `postgres`."""
    user = None if posix.os.geteuid() else "nobody"  # the server refuses to run as root
    port = reserve_port()
    settings = {"port": port, "listen_addresses": "127.0.0.1", "unix_socket_directories": "", **settings}
    with tempfile.TemporaryDirectory(prefix="kraft-postgres-") as data:

        def run(program: str, *arguments: str) -> None:
            command = [str(_programs() / program), "-D", data, *arguments]
            subprocess.run(command, user=user, cwd=data, check=True, stdout=subprocess.DEVNULL)

        if user:
            shutil.chown(data, user)
        run("initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--no-locale")
        with Path(data, "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in {"fsync": "off", **settings}.items())
        run("pg_ctl", "start", "--log=log", "--timeout=120")
        try:
            yield port
        finally:
            run("pg_ctl", "stop", "--mode=immediate")
