"""Runs the oracle's seeds, and exits with status 1 if a takeover differs from Kafka's own restart."""

import argparse
import asyncio
import shutil
import sys
import tempfile
import textwrap
import traceback
from pathlib import Path

from interop.targets import Unavailable
from kraft.launch.children import StartError
from tests.takeover.oracle.servers import share_classes
from tests.takeover.oracle.settings import SEEDS, Case
from tests.takeover.oracle.trial import run_trial


async def _run_all(cases: list[Case], folder: Path, jobs: int, *, only_kafka: bool) -> int:
    """Returns the number of failed cases."""
    for release in sorted({case.release for case in cases}):
        await share_classes(release)
    slots = asyncio.Semaphore(jobs)

    async def passes(case: Case) -> bool:
        async with slots:
            try:
                summary = await run_trial(case, folder / str(case.seed), only_kafka=only_kafka)
            except Exception as error:  # noqa: BLE001 - the other seeds go on
                is_verdict = isinstance(error, AssertionError | StartError)
                report = str(error) if is_verdict else traceback.format_exc()
                print(f"FAILED {case}\n{textwrap.indent(report[:4000], '    ')}", flush=True)
                return False
        print(f"{'recorded' if only_kafka else 'equal'}  {case}: {summary}", flush=True)
        return True

    return (await asyncio.gather(*map(passes, cases))).count(False)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.takeover.oracle", description=__doc__)
    parser.add_argument("seeds", nargs="*", type=int, help=f"by default {SEEDS[0]} to {SEEDS[-1]}")
    parser.add_argument("--jobs", type=int, default=2, help="the number of seeds that run at once")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keep Kafka's half here, and reuse it")
    parser.add_argument("--only-kafka", action="store_true", help="run only Kafka's half, for --keep")
    options = parser.parse_args()
    cases = [Case.of(seed) for seed in options.seeds or SEEDS]
    folder = options.keep.absolute() if options.keep else Path(tempfile.mkdtemp(prefix="takeover-"))
    try:
        failed = asyncio.run(_run_all(cases, folder, options.jobs, only_kafka=options.only_kafka))
    except Unavailable as error:
        sys.exit(str(error))
    print(f"{len(cases) - failed} of {len(cases)} histories passed")
    if failed:
        sys.exit(f"The files and logs are in {folder}.")
    if not options.keep:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
