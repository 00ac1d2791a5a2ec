"""Runs the checks that are too slow for CI: `make release-check`, or `make release-check ARGS=test-windows`.

Each stage is a target of the Makefile. A failure does not stop the later stages. The results are kept in
`build/release-check/`. A result counts until a file of the stage's subject changes. A stage that has passed
runs again only after such a change, or if it is named.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path

import subjects
from subjects import BENCHMARKS, DEPLOYMENT, EXAMPLES, INTEGRATIONS, INTEROP, MANUAL, TESTS

CHECKOUT = Path(__file__).resolve().parents[1]
RESULTS = CHECKOUT / "build" / "release-check"
KERBEROS = ("krb5-config", "krb5kdc", "kadmin.local")
STAGES = {
    "lint-platforms": (),
    "test-planted": (),
    "test-long": ("curl", "javac", "jq", "kcat", "mvn", *KERBEROS, "libsasl2-modules-gssapi-mit"),
    "test-newest": ("curl", "javac", "jq", "kcat", "mvn"),
    "test-pythons": (),
    "test-lowest": (),
    "test-install": ("cc", *KERBEROS),
    "test-compiled": ("cc",),
    "test-windows": ("wine", "wineserver", "x86_64-w64-mingw32-ld"),
    "test-apache": ("javac", "mvn", "chromium-headless-shell", "curl", "jq"),
    "test-takeover": ("javac", "mvn"),
    "test-celery": ("redis-server",),
    "test-containers": ("javac", "mvn"),
    "search": (),
}
"""Each stage, with the programs that it needs."""

_BESIDE_THE_CODE = MANUAL + BENCHMARKS + DEPLOYMENT
IGNORED = {
    "lint-platforms": _BESIDE_THE_CODE + EXAMPLES + ("tests/*",),
    "test-planted": _BESIDE_THE_CODE + EXAMPLES + INTEGRATIONS,
    "test-pythons": _BESIDE_THE_CODE + EXAMPLES,
    "test-install": ("docs/*", *BENCHMARKS, *DEPLOYMENT),
    "test-compiled": MANUAL + DEPLOYMENT + EXAMPLES + INTEGRATIONS,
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


def run_stage(stage: str) -> bool:
    """Run a stage, store its result, and return whether it has passed."""
    log_path, result_path = RESULTS / f"{stage}.log", RESULTS / f"{stage}.json"
    result_path.unlink(missing_ok=True)
    print(f"{stage}: running; the output goes to {log_path.relative_to(CHECKOUT)}", flush=True)
    source, began = source_digest(stage), time.monotonic()
    # Without `ARGS=`, the stage would inherit the arguments of `make release-check`.
    commands = ([".ci/install-packages", *STAGES[stage]], ["make", stage, "ARGS="])
    with log_path.open("wb") as log:
        passed = all(
            subprocess.call(command, cwd=CHECKOUT, stdin=subprocess.DEVNULL, stdout=log, stderr=log) == 0
            for command in commands
        )
    result_path.write_text(
        json.dumps({"source": source, "passed": passed, "seconds": time.monotonic() - began})
    )
    print(f"{stage}: {describe(stage)}", flush=True)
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


def main() -> None:
    """Run the chosen stages, and report all. The exit status is 1 if a chosen stage has failed."""
    parser = argparse.ArgumentParser(description="Run the checks that a release needs beyond CI.")
    parser.add_argument(
        "stages", nargs="*", help=f"by default those that have not passed, of: {', '.join(STAGES)}"
    )
    chosen = parser.parse_args().stages or [stage for stage in STAGES if not has_passed(stage)]
    if unknown := [stage for stage in chosen if stage not in STAGES]:
        parser.error(f"{unknown[0]} is not one of {', '.join(STAGES)}")
    RESULTS.mkdir(parents=True, exist_ok=True)
    failed = [stage for stage in chosen if not run_stage(stage)]
    print()
    for stage in STAGES:
        print(f"{stage:<17}{describe(stage)}")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
