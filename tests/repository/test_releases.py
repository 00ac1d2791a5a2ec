"""A version names one commit, and the changelog credits a release only with what that commit has."""

import re
import subprocess
import tomllib

import pytest

from kraft.version import __version__
from metadata.levels import FIRST_RELEASES, NEWEST_LEVEL
from tests.releases import LATEST, OLDEST, RELEASES, ROOT, ROWS, Row, number

URGENT = "Fixed: data loss and security"


def sections_of(changelog):
    return re.findall(r"^## (\S+)(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)


CHANGELOGS = [ROOT / "CHANGELOG.md", *ROOT.glob("changelogs/0.*.md")]
SECTIONS = [section for page in CHANGELOGS for section in sections_of(page.read_text("utf-8"))]


def file_at(version, name):
    commit = RELEASES[version].commit
    if subprocess.run(
        ["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True, check=False
    ).returncode:
        pytest.skip(f"this checkout does not have the commit {commit}; clone the whole history")
    return subprocess.check_output(["git", "show", f"{commit}:{name}"], cwd=ROOT, encoding="utf-8")


def test_this_tree_has_a_higher_version_than_each_recorded_release():
    """A commit cannot contain its own hash, so a tree that lists a release is later than that release."""
    assert list(RELEASES) == sorted(RELEASES, key=number)
    assert number(__version__) > number(LATEST)
    assert ROWS[-1] == Row(__version__, NEWEST_LEVEL)


def test_each_level_names_the_first_version_with_its_format():
    assert FIRST_RELEASES.items() <= {row.format: row.version for row in reversed(ROWS)}.items()


def test_the_changelog_has_one_unreleased_section_and_one_for_each_release():
    assert [title for title, _ in SECTIONS] == ["Unreleased", *reversed(RELEASES)]


def test_fixes_of_data_loss_and_security_come_first():
    for title, text in SECTIONS:
        assert URGENT not in re.findall(r"^### (.*)", text, re.MULTILINE)[1:], title


@pytest.mark.cluster
@pytest.mark.parametrize("version", [version for version in RELEASES if version != OLDEST])
def test_the_commit_of_a_release_has_its_version(version):
    assert f'__version__ = "{version}"' in file_at(version, "kraft/version.py")


@pytest.mark.cluster
@pytest.mark.parametrize("version", RELEASES)
def test_no_entry_is_added_to_the_changelog_after_its_release(version):
    """Entries may be reworded, merged, or moved to a later release. The count covers this release's own."""
    then = sections_of(file_at(version, "CHANGELOG.md"))
    # At 0.11.0, some entries of that release stood under 0.10.0.
    written = then[:2] if version == "0.11.0" else then[:1]
    assert dict(SECTIONS)[version].count("\n- ") <= sum(text.count("\n- ") for _, text in written)


def test_the_description_of_the_package_has_no_relative_link():
    name = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["readme"]
    assert re.findall(r"\]\((?!https://).*?\)", (ROOT / name).read_text("utf-8")) == []
