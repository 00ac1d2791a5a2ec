"""The command line of `dev`."""

from pathlib import Path

import msgspec

DEFAULT_PORT = 9092


class DevOptions(msgspec.Struct, frozen=True):
    """Port 0 takes free ports. Without `data_dir` nothing is kept. `files` are those of `--apply`.

    `compose` has the files of `--compose`. `has_schemas` says that `files` need a schema registry.
    """

    controllers: int
    brokers: int
    data_dir: Path | None
    port: int
    assignments: tuple[str, ...]
    secure: bool = False
    registry_port: int | None = None
    rest_port: int | None = None
    container_host: str | None = None
    files: tuple[Path, ...] = ()
    command: tuple[str, ...] = ()
    take_over: bool = False
    compose: tuple[Path, ...] = ()
    profiles: tuple[str, ...] = ()
    services: tuple[str, ...] = ()
    env_files: tuple[Path, ...] = ()
    has_schemas: bool = False
    kafka_timings: bool = False
