"""SeaweedFS, a real S3 server, on loopback. Chaos runs, tests and benchmarks share this module.

The module does not use obstore, so its caller may still fork nodes.
"""

import contextlib
import json
import os
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from chaos.launch import module_command
from kraft.launch.children import StartError, reserve_pair
from kraft.launch.local_cluster import HOST
from kraft.system import posix
from kraft.system.parent_exit import die_with_parent
from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET, STORE_ENDPOINT, STORE_REGION

VERSION = "4.18"
BUCKET = "logs"
USERS = {"writer": ["Read", "Write", "List"], "reader": ["Read", "List"]}
START_TIMEOUT = 120.0
GRPC_DISTANCE = 10_000


@dataclass(frozen=True, slots=True)
class Seaweed:
    """A running server, which has the bucket BUCKET. All USERS have the same `secret`."""

    port: int
    pid: int
    secret: str

    def url(self, prefix: str) -> str:
        """A value for `object.storage.url`."""
        return f"s3://{BUCKET}/{prefix}"

    def settings(self, user: str = "writer") -> dict[str, str]:
        """The other `object.storage.*` keys. With static keys, the library asks no metadata service."""
        return {
            STORE_ENDPOINT: f"http://{HOST}:{self.port}",
            STORE_REGION: "us-east-1",
            ACCESS_KEY: user,
            ACCESS_SECRET: self.secret,
        }


def find_weed() -> str:
    """The program: from PATH, or else installed from conda-forge. Raises StartError."""
    if found := shutil.which("weed"):
        return found
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kraft-node"
    cache.mkdir(parents=True, exist_ok=True)
    own = cache / f"seaweedfs{VERSION}"
    with open(cache / "seaweedfs.lock", "w") as lock:
        posix.fcntl.flock(lock, posix.fcntl.LOCK_EX)
        if not (own / "bin/weed").exists():
            _install(own)
    return str(own / "bin/weed")


def _install(prefix: Path) -> None:
    if shutil.which("micromamba") is None:
        raise StartError("SeaweedFS's program `weed` is not on PATH. Install SeaweedFS, or micromamba")
    command = ["micromamba", "create", "--quiet", "--yes", "--prefix", str(prefix)]
    command += ["--channel", "conda-forge", f"seaweedfs={VERSION}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise StartError(f"micromamba did not install SeaweedFS: {_last_line(done.stderr)}")


@contextlib.contextmanager
def running_seaweed(directory: Path) -> Iterator[Seaweed]:
    """Start a server, which blocks for about 20 s. The server dies with this thread. Raises StartError."""
    program = find_weed()
    secret = secrets.token_hex(16)
    directory.mkdir(parents=True, exist_ok=True)
    users = [
        {"name": name, "credentials": [{"accessKey": name, "secretKey": secret}], "actions": actions}
        for name, actions in USERS.items()
    ]
    (directory / "s3.json").write_text(json.dumps({"identities": users}))
    ports = {name: reserve_pair(GRPC_DISTANCE) for name in ("master", "volume", "filer", "s3")}
    command = module_command(__name__, str(os.getpid()), program, *_arguments(ports))
    with open(directory / "weed.log", "wb") as log:
        process = subprocess.Popen(
            command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    try:
        deadline = time.monotonic() + START_TIMEOUT
        while not _is_ready(ports):
            if process.poll() is not None or time.monotonic() > deadline:
                said = (directory / "weed.log").read_text(errors="replace")
                raise StartError(f"SeaweedFS did not start: {_last_line(said)}")
            time.sleep(0.1)
        yield Seaweed(ports["s3"], process.pid, secret)
    finally:
        process.kill()  # SIGTERM takes half a minute
        process.wait()
        for name, port in ports.items():  # no option moves these sockets
            Path(f"/tmp/seaweedfs-{name}-grpc-{port + GRPC_DISTANCE}.sock").unlink(missing_ok=True)


def _arguments(ports: dict[str, int]) -> list[str]:
    return [
        *("-logtostderr", "server", "-dir=.", f"-ip={HOST}", "-master.telemetry=false", "-master.peers=none"),
        *("-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"),
        *("-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"),
        *("-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=100MiB"),
        *(f"-{name}.port={port}" for name, port in ports.items()),
    ]


def _is_ready(ports: dict[str, int]) -> bool:
    """A first put creates the bucket, and a second waits out the 13 s in which the server then stalls.

    The filer takes these puts without a signature.
    """
    return _status(ports["s3"], "GET", f"/{BUCKET}") in {HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND} and all(
        _status(ports["filer"], "PUT", f"/buckets/{BUCKET}/ready", b"ready") == HTTPStatus.CREATED
        for _ in range(2)
    )


def _status(port: int, method: str, path: str, body: bytes | None = None) -> int | None:
    with contextlib.closing(HTTPConnection(HOST, port, timeout=10)) as connection:
        try:
            connection.request(method, path, body)
            return connection.getresponse().status
        except OSError, HTTPException:
            return None


def _last_line(text: str) -> str:
    return text.strip().rpartition("\n")[2]


if __name__ == "__main__":
    die_with_parent(int(sys.argv[1]))
    os.execv(sys.argv[2], sys.argv[2:])
