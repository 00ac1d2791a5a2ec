"""The distribution has two packages, one containing the server, and runs outside the checkout."""

import re
import shutil
import subprocess
import sys
import sysconfig
import urllib.request
import zipfile
from pathlib import Path

import pytest

from tests.cli.dev_process import bootstrap_in, dev_cluster
from tests.kernel_builds import needs_compiler

ROOT = Path(__file__).resolve().parents[2]
pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("packaging")]

KAFKA_PYTHON_2 = Path(sys.prefix) / "kafka-python-2"
UNCOMPILED = ("env", "CC=no-such-compiler")
"""Runs a command as on a machine without a C compiler."""
SERVER = ("metadata", "logstore", "replication", "coordinator", "cli", "chaos")


def run(*command: object, cwd: Path, expect: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        [str(part) for part in command], cwd=cwd, capture_output=True, text=True, check=False
    )
    assert done.returncode == expect, done.stdout + done.stderr
    return done


def build(kind: str, folder: Path) -> Path:
    run(*UNCOMPILED, sys.executable, "-m", "hatchling", "build", "-t", kind, "-d", folder, cwd=ROOT)
    (built,) = folder.iterdir()
    return built


def install(source: Path | str, folder: Path) -> Path:
    """Install into a new environment, without the network; returns its `bin` folder.

    A path file lends the dependencies of the tests' environment, but not the checkout.
    """
    run(sys.executable, "-m", "venv", "--without-pip", folder, cwd=folder.parent)
    (site,) = folder.glob("lib/python*/site-packages")
    (site / "dependencies.pth").write_text(sysconfig.get_paths()["purelib"])
    offline = ("--no-deps", "--no-index", "--no-build-isolation", "--no-cache-dir", "--no-compile")
    run(folder / "bin/python", "-m", "pip", "install", "--ignore-installed", *offline, source, cwd=folder)
    return folder / "bin"


def assert_dev_serves(programs: Path, folder: Path) -> None:
    with dev_cluster(temporary=folder, program=[programs / "kraft-node"]) as (process, said):
        run(programs / "kraft", "topics", "create", "t", "--bootstrap-server", bootstrap_in(said), cwd=folder)
    assert process.returncode == 0


@pytest.fixture(autouse=True)
def bytecode_is_cached(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("wheel", tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="session")
def sdist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("sdist", tmp_path_factory.mktemp("sdist"))


@pytest.fixture(scope="session")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install(wheel, tmp_path_factory.mktemp("environment"))


@pytest.fixture
def application(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder on PYTHONPATH with an application whose packages have the same names as the server's."""
    for package in SERVER:
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text(f"raise SystemExit('{package} of the application')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    return tmp_path


def kernels_of(programs: Path) -> str:
    """What `kraft --version` says about the record kernels."""
    return run(programs / "kraft", "--version", cwd=programs).stderr.partition(".")[0]


def test_without_a_compiler_the_wheel_is_pure_and_says_so(wheel: Path, installed: Path) -> None:
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert [name for name in archive.namelist() if "/_compiled" in name] == []
    assert kernels_of(installed) == "Record kernels: not compiled"


@pytest.mark.long
@needs_compiler
def test_an_install_from_source_compiles_the_kernels(tmp_path: Path) -> None:
    assert kernels_of(install(ROOT, tmp_path / "environment")) == "Record kernels: compiled"


@needs_compiler
def test_an_install_survives_a_failed_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CC", "false")
    assert kernels_of(install(ROOT, tmp_path / "environment")) == "Record kernels: not compiled"


@needs_compiler
def test_a_build_survives_if_mypyc_cannot_be_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An installer would give up on a declared requirement. The environment seems to have an old mypy."""
    (tmp_path / "mypy-1.0.dist-info").mkdir()
    (tmp_path / "mypy-1.0.dist-info/METADATA").write_text("Name: mypy\nVersion: 1.0\n")
    (constraints := tmp_path / "constraints.txt").write_text("mypy<2")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_BUILD_CONSTRAINT", str(constraints))
    monkeypatch.delenv("UV", raising=False)
    hooks = f"backend.get_requires_for_build_wheel(), backend.build_wheel({str(tmp_path)!r})"
    done = run(sys.executable, "-c", f"import hatchling.build as backend; print({hooks})", cwd=ROOT)
    assert re.search(r"^\[\] \S+-py3-none-any.whl$", done.stdout, re.MULTILINE)
    assert "cannot be installed" in done.stderr


@pytest.mark.long
@needs_compiler
def test_a_compiler_for_another_platform_gives_a_pure_wheel(tmp_path: Path) -> None:
    compiler = tmp_path / "cross-cc"
    compiler.write_text('#!/bin/sh\nwhile [ "$1" != -o ]; do shift || exit; done\necho foreign > "$2"\n')
    compiler.chmod(0o755)
    command = (sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path)
    assert "cannot load their library" in run("env", f"CC={compiler}", *command, cwd=ROOT).stderr
    assert list(tmp_path.glob("*-py3-none-any.whl"))


def test_the_variable_that_enables_all_hooks_changes_nothing(wheel: Path, tmp_path: Path) -> None:
    command = (sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path)
    run(*UNCOMPILED, "HATCH_BUILD_HOOKS_ENABLE=1", *command, cwd=ROOT)
    with zipfile.ZipFile(wheel) as usual, zipfile.ZipFile(tmp_path / wheel.name) as enabled:
        assert enabled.namelist() == usual.namelist()


def test_the_wheel_runs_dev_beside_an_application(installed: Path, application: Path) -> None:
    assert_dev_serves(installed, application)


@pytest.mark.skipif(not KAFKA_PYTHON_2.exists(), reason="`make test-full` installs kafka-python 2")
def test_the_wheel_runs_dev_beside_kafka_python_2(
    installed: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(KAFKA_PYTHON_2))
    program = (
        "import sys, kafka, importlib.metadata as installed\n"
        "assert kafka.__version__.startswith('2.')\n"
        "assert not any('kafka-python' in each for each in installed.requires('kraft-node'))\n"
        "print(kafka.KafkaProducer(bootstrap_servers=sys.argv[1]).send('t', b'value').get(30).offset)"
    )
    with dev_cluster(temporary=tmp_path, program=[installed / "kraft-node"]) as (_, said):
        assert run(installed / "python", "-c", program, bootstrap_in(said), cwd=tmp_path).stdout == "0\n"


@pytest.mark.long
def test_the_wheel_runs_a_secure_dev(installed: Path, tmp_path: Path) -> None:
    flags = ("--secure", "--data-dir", str(tmp_path / "data"))
    with dev_cluster(*flags, temporary=tmp_path, program=[installed / "kraft-node"]):
        admin = ("--command-config", tmp_path / "data/clients/admin.properties", "--timeout=120")
        users = run(installed / "kraft", "users", "list", "-o", "name", *admin, cwd=tmp_path).stdout
    assert set(users.split()) == {"admin", "reader", "writer"}


@pytest.mark.long
def test_the_sdist_runs_dev(sdist: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CC", "no-such-compiler")
    assert_dev_serves(install(sdist, tmp_path / "environment"), tmp_path)


@pytest.mark.long
@needs_compiler
def test_an_install_from_git_runs_dev(sdist: Path, tmp_path: Path) -> None:
    """The repository is made from the working tree, so that uncommitted changes are tested too."""
    run("tar", "-xzf", sdist, cwd=tmp_path)
    (repository,) = tmp_path.iterdir()
    (repository / "PKG-INFO").unlink()
    git = ("env", "-i", shutil.which("git"), "-c", "user.name=Test", "-c", "user.email=test@example.org")
    for arguments in (["init"], ["add", "."], ["commit", "--message", "Add everything"]):
        run(*git, *arguments, cwd=repository)
    programs = install(f"git+{repository.as_uri()}", tmp_path / "environment")
    assert_dev_serves(programs, tmp_path)
    assert kernels_of(programs) == "Record kernels: compiled"


@pytest.mark.long
def test_chaos_runs_beside_an_application(
    installed: Path, application: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(installed))  # without git
    trial = "--nodes 1+1 --nemesis clock-skew --every 1s --for 2s --seed 1"
    trial += " --workload produce --clients kraft --out report"
    done = run(installed / "kraft", "chaos", "run", *trial.split(), cwd=application)
    assert "kraft chaos run --nodes 1+1" in done.stdout
    assert list((application / "report").glob("*.html"))


SIMULATED_APPLICATION = """
import sys, kraft, metadata

@kraft.testing.simulated(histories=1, duration=1, config={"log.retention.ms": -1})
async def test(sim):
    import chaos, cli
    assert (metadata.OWNER, chaos.OWNER, cli.OWNER) == ("application",) * 3
    async with kraft.connect("localhost:9092") as k:
        await k.topic("t").create()
        await k.topic("t").send(b"value")
        await sim.settle()
        print(await sim.values(k.topic("t")))

test()
assert "kraft._bundled" not in sys.modules
"""


def test_the_simulation_runs_inside_an_application(installed: Path, application: Path) -> None:
    for package in ("metadata", "chaos", "cli"):
        (application / package / "__init__.py").write_text("OWNER = 'application'")
    assert run(installed / "python", "-c", SIMULATED_APPLICATION, cwd=application).stdout == "[b'value']\n"


def test_the_wheel_publishes_two_names_only(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    assert {name.split("/")[0] for name in names if ".dist-info" not in name} == {"kraft", "kafkawire"}
    for package in SERVER:
        assert f"kraft/_bundled/{package}/__init__.py" in names
    assert "kraft/py.typed" in names


def test_the_wheel_has_all_files_of_the_console(wheel: Path) -> None:
    files = {str(each.relative_to(ROOT)) for each in (ROOT / "kraft/admin/console/static").rglob("*.*")}
    with zipfile.ZipFile(wheel) as archive:
        assert {"kraft/admin/console/static/index.html"} <= files <= set(archive.namelist())


@pytest.mark.long
def test_the_wheel_serves_the_console_at_the_address_that_dev_prints(
    installed: Path, application: Path
) -> None:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with dev_cluster(temporary=application, program=[installed / "kraft-node"]) as (_, said):
        (url,) = (line.split()[1] for line in said if line.startswith("console: "))
        for path, media_type in (("", "text/html"), ("api/topics", "application/json")):
            with direct.open(url + path, timeout=60) as response:
                assert response.headers.get_content_type() == media_type


def test_both_commands_run_outside_the_checkout(installed: Path, tmp_path: Path) -> None:
    for command in ("kraft-node", "kraft"):
        assert "Run one node" in run(installed / command, "--help", cwd=tmp_path).stdout
    wrong = run(installed / "kraft-node", "run", "--node-id", "1", "--set", "a=b", cwd=tmp_path, expect=2)
    assert wrong.stderr == "error: --set: a: unknown setting. See docs/configuration.md for all settings.\n"


def test_the_server_is_found_inside_the_wheel(installed: Path, tmp_path: Path) -> None:
    program = "import kraft.__main__ as boot; boot.find_server(); import metadata; print(metadata.__file__)"
    where = run(installed / "python", "-c", program, cwd=tmp_path).stdout.strip()
    assert where.endswith("site-packages/kraft/_bundled/metadata/__init__.py")


def test_the_client_does_not_pull_in_the_server(installed: Path, tmp_path: Path) -> None:
    program = "import sys, kraft.client.producer; print(sorted({n.split('.')[0] for n in sys.modules}))"
    loaded = run(installed / "python", "-c", program, cwd=tmp_path).stdout
    for package in (*SERVER, "aiohttp", "pysyncobj", "typer", "rich"):
        assert f"'{package}'" not in loaded


APPLICATION_TESTS = """
import sys, pytest, kraft, chaos, cli, metadata

@pytest.mark.kafka(brokers=1)
def test_it(kafka):
    topic = kafka.topic()
    kafka.leader(topic).cut()
    kafka.brokers[0].restart()
    with kraft.sync.connect(kafka.bootstrap_servers) as k:
        assert k.topic(topic).send(b"value").offset == 0
    assert (metadata.OWNER, chaos.OWNER, cli.OWNER) == ("application",) * 3
    assert "site-packages" in kraft.__file__
    assert not any("kraft/_bundled" in folder for folder in sys.path)
"""


@pytest.mark.long
@pytest.mark.linux
def test_the_fixture_runs_inside_an_application(installed: Path, application: Path) -> None:
    for package in ("metadata", "chaos", "cli"):
        (application / package / "__init__.py").write_text("OWNER = 'application'")
    (application / "test_application.py").write_text(APPLICATION_TESTS)
    run(installed / "python", "-m", "pytest", "--strict-markers", "test_application.py", cwd=application)


def test_the_whole_sdk_loads_no_module_of_the_server(installed: Path, application: Path) -> None:
    program = (
        "import sys; before = set(sys.modules); import kraft\n"
        "assert set(sys.modules) - before == {'kraft'}\n"
        "[getattr(kraft, name) for name in dir(kraft) if name != 'SchemaRegistry']; kraft.sync.connect\n"
        "assert 'aiohttp' not in sys.modules  # only a registry needs an HTTP client\n"
        "kraft.SchemaRegistry; print(*sys.modules)"
    )
    loaded = run(installed / "python", "-c", program, cwd=application).stdout.split()
    assert {name.split(".")[1] for name in loaded if name.startswith("kraft.")} == {
        "client",
        "schemas",
        "sdk",
        "sync",
        "system",
        "testing",
    }
    assert not {*SERVER, "pysyncobj", "cbor2", "typer", "rich", "pytest"} & set(loaded)


def test_an_editable_install_is_this_checkout(tmp_path: Path) -> None:
    program = "import cli, metadata, kraft.__main__ as boot; boot.find_server(); print(metadata.__file__)"
    where = run(sys.executable, "-c", program, cwd=tmp_path).stdout.strip()
    assert Path(where) == ROOT / "metadata" / "__init__.py"
