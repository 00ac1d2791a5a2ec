"""Runs the checks that are too slow for CI: `make release-check`, or `make release-check ARGS=test-windows`.

Each stage is a target of the Makefile. A failure does not stop the later stages. The results are kept in
`build/release-check/`, so that the report after a rerun of one stage still covers all stages. A result
counts only for the source on which the stage ran.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import subprocess
import sys
import time
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]
RESULTS = CHECKOUT / "build" / "release-check"
KERBEROS = ("krb5-config", "krb5kdc", "kadmin.local")
STAGES = {
    "lint-platforms": (),
    "test-planted": (),
    "test-long": ("curl", "javac", "jq", "kcat", "mvn"),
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


def source_digest() -> str:
    """A digest of all files that git does not ignore, whether or not they are committed."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    digest = hashlib.sha256()
    for name in sorted(subprocess.check_output(listing, cwd=CHECKOUT, text=True).split("\0")):
        if (CHECKOUT / name).is_file():
            digest.update(name.encode() + hashlib.sha256((CHECKOUT / name).read_bytes()).digest())
    return digest.hexdigest()


def run_stage(stage: str) -> bool:
    """Run a stage, store its result, and return whether it has passed."""
    log_path, result_path = RESULTS / f"{stage}.log", RESULTS / f"{stage}.json"
    result_path.unlink(missing_ok=True)
    print(f"{stage}: running; the output goes to {log_path.relative_to(CHECKOUT)}", flush=True)
    source, began = source_digest(), time.monotonic()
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
    print(f"{stage}: {describe(stage, source)}", flush=True)
    return passed


def describe(stage: str, source: str) -> str:
    """The stored result of a stage, in words."""
    path = RESULTS / f"{stage}.json"
    if not path.exists():
        return "not run"
    result = json.loads(path.read_text())
    if result["source"] != source:
        return "not run since the source has changed"
    if result["passed"]:
        return f"passed in {result['seconds']:.0f} s"
    return f"FAILED after {result['seconds']:.0f} s; rerun with `make release-check ARGS={stage}`"


def main() -> None:
    """Run the chosen stages, and report all. The exit status is 1 if a chosen stage has failed."""
    parser = argparse.ArgumentParser(description="Run the checks that a release needs beyond CI.")
    parser.add_argument("stages", nargs="*", help=f"by default all: {', '.join(STAGES)}")
    chosen = parser.parse_args().stages or list(STAGES)
    if unknown := [stage for stage in chosen if stage not in STAGES]:
        parser.error(f"{unknown[0]} is not one of {', '.join(STAGES)}")
    RESULTS.mkdir(parents=True, exist_ok=True)
    failed = [stage for stage in chosen if not run_stage(stage)]
    source = source_digest()
    print()
    for stage in STAGES:
        print(f"{stage:<17}{describe(stage, source)}")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
