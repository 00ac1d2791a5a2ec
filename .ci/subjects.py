"""Tells which files can change the result of a check, so that an unrelated change does not repeat it.

A check names the files that it ignores. All others are its subject, and so is a file in a new folder.
"""

import hashlib
import subprocess
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path

Patterns = tuple[str, ...]
"""Patterns of paths from the checkout's root. A `*` also matches slashes."""

MANUAL: Patterns = ("*.md", "docs/*")
MEASUREMENTS: Patterns = ("benchmarks/*.json", "interop/recordings/*")
BENCHMARKS: Patterns = ("benchmarks/*",)
DEPLOYMENT: Patterns = ("deploy/*", ".github/*")
EXAMPLES: Patterns = ("examples/*",)
INTEROP: Patterns = ("interop/*",)
TESTS: Patterns = ("tests/*", ".ci/*")
INTEGRATIONS: Patterns = ("kraft/celery/*", "kraft/django/*")


def _subject(checkout: Path, listing: Iterable[str], ignored: Patterns) -> list[str]:
    names = subprocess.check_output(["git", *listing], cwd=checkout, text=True).split("\0")
    return sorted(name for name in names if name and not any(fnmatchcase(name, each) for each in ignored))


def digest(checkout: Path, ignored: Patterns) -> str:
    """A digest of the subject's files, whether or not they are committed."""
    listing = ("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    total = hashlib.sha256()
    for name in _subject(checkout, listing, ignored):
        if (checkout / name).is_file():
            total.update(name.encode() + hashlib.sha256((checkout / name).read_bytes()).digest())
    return total.hexdigest()


def changed_since(checkout: Path, commit: str, ignored: Patterns) -> list[str]:
    """The subject's files that differ from those of `commit`. Raises CalledProcessError."""
    changed = _subject(checkout, ("diff", "-z", "--name-only", "--no-renames", commit, "--"), ignored)
    return changed + _subject(checkout, ("ls-files", "-z", "--others", "--exclude-standard"), ignored)
