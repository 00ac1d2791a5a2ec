"""Runs the checks that are too slow for CI: `make release-check`, or `make release-check ARGS=test-windows`.

Each stage is a target of the Makefile. A failure does not stop the other stages. The results are kept in
`build/release-check/`. A result counts until a file of the stage's subject changes. A stage that has passed
runs again only after such a change, or if it is named.

The stages form two halves, which can run on different machines: `ARGS=tests` and `ARGS=simulations`. The
tests often wait for processes, so several stages run at a time. `test-alone` needs an idle machine, and waits
for them. The simulations follow one by one, because each uses all cores.
"""

import argparse
import json
import subprocess
import sys
import time
from multiprocessing.pool import ThreadPool
from pathlib import Path

import subjects
from subjects import BENCHMARKS, DEPLOYMENT, EXAMPLES, INTEGRATIONS, INTEROP, MANUAL, TESTS

CHECKOUT = Path(__file__).resolve().parents[1]
RESULTS = CHECKOUT / "build" / "release-check"
KERBEROS = ("krb5-config", "krb5kdc", "kadmin.local")
CONCURRENT_STAGES = {
    "test-long": ("curl", "javac", "jq", "kcat", "mvn", *KERBEROS, "libsasl2-modules-gssapi-mit"),
    "test-apache": ("javac", "mvn", "chromium-headless-shell", "curl", "jq"),
    "test-install": ("cc", *KERBEROS),
    "test-celery": ("redis-server",),
    "test-windows": ("wine", "wineserver", "x86_64-w64-mingw32-ld"),
    "test-lowest": (),
    "lint-platforms": (),
    "test-containers": ("javac", "mvn"),
    "test-takeover": ("javac", "mvn"),
    "test-newest": ("curl", "javac", "jq", "kcat", "mvn"),
}
TEST_STAGES = CONCURRENT_STAGES | {"test-alone": ()}
SIMULATION_STAGES = {"test-planted": (), "test-histories": (), "search": ()}
STAGES = TEST_STAGES | SIMULATION_STAGES
"""Each stage, with the programs that it needs."""

HALVES = {"tests": TEST_STAGES, "simulations": SIMULATION_STAGES}

_BESIDE_THE_CODE = MANUAL + BENCHMARKS + DEPLOYMENT
IGNORED = {
    "lint-platforms": _BESIDE_THE_CODE + EXAMPLES + ("tests/*",),
    "test-planted": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS,
    "test-histories": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS,
    "test-alone": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS,
    "test-install": ("docs/*", *BENCHMARKS, *DEPLOYMENT),
    "test-windows": BENCHMARKS + DEPLOYMENT,
    "test-takeover": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS,
    "test-celery": _BESIDE_THE_CODE + EXAMPLES + TESTS,
    "test-containers": MANUAL + BENCHMARKS,
    "search": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS + INTEROP + TESTS,
}
"""The files that are not a stage's subject. The other stages run examples or checks of the manual."""


def source_digest(stage: str) -> str:
    """A digest of the stage's subject."""
    return subjects.digest(CHECKOUT, IGNORED.get(stage, ()))


def say(line: str) -> None:
    """Print a line in one write, so that the lines of two stages do not mix."""
    print(f"{line}\n", end="", flush=True)


def prepare(stages: list[str]) -> None:
    """Install what the stages share, so that no stage installs while another one runs. Exits on a failure."""
    programs = sorted({program for stage in stages for program in STAGES[stage]})
    shared = ["release-tools", *(["kerberos-tools"] if KERBEROS[0] in programs else [])]
    for command in ([".ci/install-packages", *programs], ["make", "--silent", *shared, "ARGS="]):
        if subprocess.call(command, cwd=CHECKOUT, stdin=subprocess.DEVNULL):
            sys.exit(f"error: `{' '.join(command)}` has failed, and no stage has run")


def run_stage(stage: str) -> bool:
    """Run a stage, store its result, and return whether it has passed."""
    log_path = RESULTS / f"{stage}.log"
    result_path = RESULTS / f"{stage}.json"
    result_path.unlink(missing_ok=True)
    say(f"{stage}: running; the output goes to {log_path.relative_to(CHECKOUT)}")
    source = source_digest(stage)
    began = time.monotonic()
    with log_path.open("wb") as log:
        # Without `ARGS=`, the stage would inherit the arguments of `make release-check`.
        command = ["make", stage, "ARGS="]
        passed = subprocess.call(command, cwd=CHECKOUT, stdin=subprocess.DEVNULL, stdout=log, stderr=log) == 0
    result_path.write_text(
        json.dumps({"source": source, "passed": passed, "seconds": time.monotonic() - began})
    )
    say(f"{stage}: {describe(stage)}")
    return passed


def describe(stage: str) -> str:
    """The stored result of a stage, in words."""
    path = RESULTS / f"{stage}.json"
    if not path.exists():
        return "not run"
    result = json.loads(path.read_text())
    if result["source"] != source_digest(stage):
        return "not run since its subject has changed"
    if result["passed"]:
        return f"passed in {result['seconds']:.0f} s"
    return f"FAILED after {result['seconds']:.0f} s; rerun with `make release-check ARGS={stage}`"


def has_passed(stage: str) -> bool:
    """Whether a stage has passed on the present state of its subject."""
    return describe(stage).startswith("passed")


def stages_named(name: str) -> list[str]:
    """The stage of this name, or those stages of a half that have not passed."""
    return [stage for stage in HALVES[name] if not has_passed(stage)] if name in HALVES else [name]


def main() -> None:
    """Run the chosen stages, and report all. The exit status is 1 if a chosen stage has failed."""
    parser = argparse.ArgumentParser(description="Run the checks that a release needs beyond CI.")
    known = ", ".join([*HALVES, *STAGES])
    parser.add_argument("stages", nargs="*", help=f"by default both halves; any of: {known}")
    parser.add_argument("--jobs", type=int, default=2, help="the stages of tests that run at a time; 2")
    options = parser.parse_args()
    chosen = list(dict.fromkeys(stage for name in options.stages or HALVES for stage in stages_named(name)))
    if unknown := [stage for stage in chosen if stage not in STAGES]:
        parser.error(f"{unknown[0]} is not one of {known}")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    RESULTS.mkdir(parents=True, exist_ok=True)
    if chosen:
        prepare(chosen)
    with ThreadPool(options.jobs) as pool:  # its threads are daemons, so Ctrl-C starts no further stage
        passed = pool.map(run_stage, [stage for stage in chosen if stage in CONCURRENT_STAGES], chunksize=1)
    passed += [run_stage(stage) for stage in chosen if stage not in CONCURRENT_STAGES]
    print()
    for stage in STAGES:
        print(f"{stage:<17}{describe(stage)}")
    sys.exit(0 if all(passed) else 1)


if __name__ == "__main__":
    main()
