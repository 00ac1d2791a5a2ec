"""Renews the samples of `tests/takeover/samples/`, with which CI needs no Java.

    python -m tests.takeover.oracle.samples [FOLDER]

FOLDER is one that `python -m tests.takeover.oracle --keep FOLDER` has filled.
"""

import asyncio
import json
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

import msgspec

from kraft.server.takeover.zookeeper import copy_znodes
from tests.takeover.oracle.servers import zookeeper_of
from tests.takeover.oracle.settings import Case
from tests.takeover.oracle.trial import RECORDING, STOPPED, Recording, run_trial
from tests.waiting import PATIENCE

SAMPLES = Path(__file__).parents[1] / "samples"
DIRECTORIES = {"kafka-4.4": 25, "kafka-4.4-three": 12}
"""The seed of each archive of log directories. NAME.json has Kafka's view of NAME.tar.gz."""
ZNODES = {"zookeeper-2.8": 2}
"""The seed of each copy of a ZooKeeper. NAME.json has the znodes, and Kafka's view of the metadata."""
_METADATA = ("cluster id", "topic ", "settings of ", "acls", "quotas", "users", "producers of ")


async def _recorded_view(case: Case, folder: Path) -> dict[str, Any]:
    await run_trial(case, folder, only_kafka=True)
    return msgspec.json.decode((folder / RECORDING).read_bytes(), type=Recording).expected


def _write(name: str, content: dict[str, Any]) -> None:
    lines = (f"{json.dumps(key)}: {json.dumps(value)}" for key, value in sorted(content.items()))
    (SAMPLES / f"{name}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def _without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = 0
    member.gid = 0
    member.uname = ""
    member.gname = ""
    return member


async def _renew(root: Path) -> None:
    SAMPLES.mkdir(exist_ok=True)
    for name, seed in DIRECTORIES.items():
        case = Case.of(seed)
        folder = root / str(seed)
        _write(name, await _recorded_view(case, folder))
        with tarfile.open(SAMPLES / f"{name}.tar.gz", "w:gz") as archive:
            for log_dir in (each for node in case.node_ids for each in case.log_dirs(folder / STOPPED, node)):
                archive.add(log_dir, log_dir.relative_to(folder / STOPPED).as_posix(), filter=_without_owner)
    for name, seed in ZNODES.items():
        case = Case.of(seed)
        folder = root / str(seed)
        view = await _recorded_view(case, folder)
        async with zookeeper_of(case, folder / STOPPED) as address:
            znodes = await asyncio.to_thread(copy_znodes, f"{address}{case.chroot}", PATIENCE)
        metadata = {subject: value for subject, value in view.items() if subject.startswith(_METADATA)}
        _write(name, metadata | {path: data.decode() for path, data in znodes.items()})


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="takeover-") as temporary:
        asyncio.run(_renew(Path(sys.argv[1] if sys.argv[1:] else temporary).absolute()))
