"""Installs kraft-node as users do, and uses it: `make test-install`, or `python .ci/install_check.py dist`.

Every other check runs in the checkout, on the versions of a lock file. Here each way to install gets a new
environment outside the checkout, and the newest libraries that `pyproject.toml` allows.

Without a folder of release files, the script builds the sdist and this machine's wheel. It needs Linux, git,
a C compiler, MIT Kerberos with its headers and its KDC, a package index, and free ports from 9092 on.
"""

import argparse
import os
import re
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]
TRIALS = CHECKOUT / ".ci" / "installed"
PROJECT = tomllib.loads((CHECKOUT / "pyproject.toml").read_text("utf-8"))["project"]
OWN_SETTINGS = ("KRAFT_", "KAFKAWIRE_", "PYTHONPATH", "HATCH_", "PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT")
ASK_KERNELS = "from kafkawire.kernels import IS_COMPILED; print(IS_COMPILED)"


class Environment:
    """A new virtual environment, whose commands run in its own folder and import nothing of the checkout."""

    def __init__(self, folder: Path, python: str = sys.executable) -> None:
        subprocess.run([python, "-m", "venv", folder], check=True)
        self._folder = folder
        self._variables = {
            name: text for name, text in os.environ.items() if not name.startswith(OWN_SETTINGS)
        }
        self._variables["PATH"] = f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"

    def run(self, *words: str | Path, **variables: str) -> str:
        """The output of a command. A failure ends the check."""
        done = subprocess.run(
            words,
            cwd=self._folder,
            env=self._variables | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
        if done.returncode:
            command = " ".join(map(str, words))
            sys.exit(f"{done.stdout}{done.stderr}error: `{command}` has ended with {done.returncode}")
        return done.stdout

    def install(self, requirement: str | Path, *, has_kernels: bool, **variables: str) -> None:
        """Install kraft-node, whose kernels must then be compiled, or must not be."""
        print(f"installing {requirement}", flush=True)
        self.run("pip", "install", "--no-compile", requirement, **variables)
        if self.run("python", "-c", ASK_KERNELS).strip() != str(has_kernels):
            sys.exit(f"error: {requirement} installs {'un' if has_kernels else ''}compiled record kernels")

    def use(self, *extras: str) -> None:
        """Run the README's examples, and the jobs of these extras."""
        print(self.run("python", TRIALS / "readme.py"), end="", flush=True)
        if extras:
            jobs = ("python", TRIALS / "extras.py", *extras)
            print(self.run("kraft-node", "dev", "--port", "0", "--", *jobs), end="", flush=True)


def build(work: Path) -> Path:
    """A folder with the sdist and a wheel. cibuildwheel repairs the wheels of a release in the same way."""
    print("building the sdist and a wheel", flush=True)
    builder = Environment(work / "builder")
    files = work / "dist"
    builder.run("pip", "install", "--no-compile", "build", "auditwheel", "patchelf")
    builder.run("python", "-m", "build", "--outdir", files, CHECKOUT)
    (wheel,) = files.glob("*.whl")
    builder.run("auditwheel", "repair", "--wheel-dir", files, wheel)
    wheel.unlink()
    return files


def try_wheel(files: Path, work: Path) -> None:
    """Among all files, pip chooses a wheel with kernels, which works with every extra."""
    user = Environment(work / "wheel")
    chosen = work / "chosen"
    user.run(
        "pip", "download", "--no-index", "--no-deps", "--find-links", files, "-d", chosen, PROJECT["name"]
    )
    (wheel,) = chosen.iterdir()
    if "manylinux" not in wheel.name and "musllinux" not in wheel.name:
        sys.exit(f"error: pip chooses {wheel.name}, which is no wheel for Linux that an index accepts")
    extras = PROJECT["optional-dependencies"]
    user.install(f"{wheel}[{','.join(extras)}]", has_kernels=True)
    user.use(*extras)


def try_git(files: Path, work: Path) -> None:
    """An install from a git URL compiles the kernels. The repository has the files of the sdist."""
    user = Environment(work / "git")
    repository = work / "repository"
    repository.mkdir()
    (sdist,) = files.glob("*.tar.gz")
    user.run("tar", "-xzf", sdist, "--strip-components=1", "--exclude=PKG-INFO", "-C", repository)
    git = ("git", "-C", repository, "-c", "user.name=Test", "-c", "user.email=test@example.org")
    for arguments in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "--message", "Add everything"]):
        user.run(*git, *arguments)
    url = repository.as_uri().replace("file://", "git+file://localhost")  # pip 23 demands a host
    user.install(f"{PROJECT['name']}[iceberg] @ {url}", has_kernels=True)
    user.use("iceberg")


def try_other_pythons(files: Path, work: Path) -> None:
    """Every extra installs on each other Python that the package names. `sql` works without `iceberg`."""
    (sdist,) = files.glob("*.tar.gz")
    extras = PROJECT["optional-dependencies"]
    named = re.findall(r"Python :: (3\.\d+)", "\n".join(PROJECT["classifiers"]))
    for version in sorted(set(named) - {sysconfig.get_python_version()}):
        python = subprocess.check_output([CHECKOUT / ".ci/find-python", version], encoding="utf-8").strip()
        user = Environment(work / f"python-{version}", python)
        user.install(f"{sdist}[sql]", has_kernels=True)
        user.use("sql")
        user.install(f"{sdist}[{','.join(extras)}]", has_kernels=True)
        user.use(*extras)


def try_sdist_without_mypyc(files: Path, work: Path) -> None:
    """A constraint excludes the compiler of the kernels, and the sdist installs all the same."""
    user = Environment(work / "sdist")
    constraints = work / "constraints.txt"
    constraints.write_text("mypy<2\n")
    (sdist,) = files.glob("*.tar.gz")
    user.install(sdist, has_kernels=False, PIP_CONSTRAINT=str(constraints))
    user.use()


def main() -> None:
    """Try each way to install. The first failure ends the check."""
    parser = argparse.ArgumentParser(description="Install kraft-node as users do, and use it.")
    parser.add_argument("files", nargs="?", type=Path, help="a folder with the sdist and wheels of a release")
    given = parser.parse_args().files
    with tempfile.TemporaryDirectory(prefix="kraft-install-") as folder:
        work = Path(folder)
        files = given.resolve() if given else build(work)
        for attempt in (try_wheel, try_git, try_other_pythons, try_sdist_without_mypyc):
            attempt(files, work)


if __name__ == "__main__":
    main()
