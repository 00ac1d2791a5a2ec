"""`kraft schemas`, on the tests' registry and on Apicurio's."""

import json
from dataclasses import dataclass

import pytest

import kraft
from kraft.admin.operations.target import REGISTRY_URL
from kraft.launch.children import reserve_port
from tests.admin.records.registry import avro_record
from tests.admin.records.stored import fill
from tests.admin.support import only_apache

REAL = [pytest.mark.apache, pytest.mark.cluster, pytest.mark.xdist_group("registry")]


@pytest.fixture
def offline_cli(offline_cli, monkeypatch):
    """With a URL, the commands need no broker, so they get a port on which none listens."""
    monkeypatch.setenv("KRAFT_BOOTSTRAP", f"127.0.0.1:{reserve_port()}")
    return offline_cli


@pytest.fixture(params=["own", pytest.param("real", marks=REAL)])
def url(request, subjects) -> str:
    return subjects.url if request.param == "own" else request.getfixturevalue("registry_url")


async def test_the_life_of_a_subject(offline_cli, url, name, tmp_path, monkeypatch):
    async def schemas(line: str, status: int = 0):
        return await offline_cli.run(f"schemas {line} -X {REGISTRY_URL}={url} --timeout 60", status=status)

    monkeypatch.chdir(tmp_path)
    subject = f"{name}/a-value"
    first = avro_record(**{name: "long"})
    (tmp_path / "1.avsc").write_text(first, "utf-16")
    (tmp_path / "2.avsc").write_text(avro_record(**{name: "long"}, note=("string", "")))
    (tmp_path / "3.avsc").write_text(avro_record(**{name: "long"}, total="int"))
    assert "would register" in (await schemas(f"register {subject} 1.avsc --dry-run")).stdout
    assert "does not exist" in (await schemas(f"describe {subject}", 1)).stderr
    assert "registered version 1" in (await schemas(f"register {subject} 1.avsc")).stdout
    assert "already, as version 1" in (await schemas(f"register {subject} 1.avsc")).stdout
    await schemas(f"alter {subject} --compatibility full")
    assert "incompatible" in (await schemas(f"register {subject} 3.avsc --dry-run", 1)).stderr
    await schemas(f"register {subject} 2.avsc")
    assert (await schemas(f"list '{name}*'")).rows[1].startswith(f"{subject} avro 2 ")
    assert {"versions 1,2", "compatibility FULL"} <= set((await schemas(f"describe {subject}")).rows)
    assert json.loads((await schemas(f"get {subject} --version 1")).stdout) == json.loads(first)
    assert f"Did you mean '{subject}'?" in (await schemas(f"get {subject}s", 1)).stderr
    assert "Choose from 1, 2." in (await schemas(f"get {subject} --version 3", 1)).stderr
    assert "with 2 versions" in (await schemas(f"delete '{name}*' --dry-run")).stdout
    await schemas(f"delete '{name}*'")
    assert (await schemas(f"list '{name}*' -o name")).stdout == ""


async def test_mistakes_get_one_line_and_change_nothing(offline_cli, subjects, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "broken.avsc").write_text("{")
    for each in ("long", "int"):
        subjects.add("a", {"schema": avro_record(id=each)})
    registry = f"-X {REGISTRY_URL}={subjects.url}"
    mistakes = {
        f"register a broken.avsc {registry}": "schema is invalid",
        f"register a missing.avsc {registry}": "missing.avsc",
        f"register a avro {registry}": "is not a file",
        f"alter a --compatibility some {registry}": "BACKWARD",
        f"delete a --version 0 {registry}": "is not a version",
        f"delete .. {registry}": "is not a subject",
    }
    for line, reason in mistakes.items():
        (complaint,) = (await offline_cli.run(f"schemas {line}", status=2)).stderr.splitlines()
        assert reason in complaint
    assert (subjects.subjects, subjects.levels) == ({"a": {1: 1, 2: 2}}, {})
    await offline_cli.run(f"schemas delete a --version 1 {registry}")
    assert subjects.subjects == {"a": {2: 2}}


@only_apache
async def test_without_a_registry_one_line_says_what_to_set(cli, target, name):
    for line in ("schemas list", "export --only schemas"):
        (complaint,) = (await cli.run(line, status=2)).stderr.splitlines()
        assert "no schema registry is set" in complaint
    with pytest.raises(kraft.RegistryError, match="Pass a URL"):
        await target.client.topic(name, value=kraft.SchemaRegistry().avro(Order)).send(Order(1))


@pytest.mark.parametrize("url", [pytest.param("real", marks=REAL)], indirect=True)
@only_apache
async def test_the_subjects_of_another_registry_are_code(cli, url, name):
    versions = [{"schema": avro_record(**{name: each})} for each in ("int", "long")]
    wanted = json.dumps(
        {"scope": name, "schemas": {name: {"compatibility": "BACKWARD", "versions": versions}}}
    )
    registry = f"-X {REGISTRY_URL}={url}"
    await cli.run(f"apply - --execute {registry}", input=wanted)
    for text in (wanted, (await cli.run(f"export {name} --only schemas {registry}")).stdout):
        assert "BACKWARD" in text
        await cli.run(f"diff - --prune {registry}", input=text)


@dataclass
class Order:
    id: int


@only_apache
@pytest.mark.xdist_group("registry")
async def test_the_sdk_reads_what_is_produced_with_a_real_registry(cli, target, name, registry_url):
    await fill(target, name)
    topic = target.client.topic(name, value=kraft.SchemaRegistry(registry_url, timeout=60).avro(Order))
    await topic.send(Order(1))
    await cli.run(f"produce {name} --format avro -X {REGISTRY_URL}={registry_url}", '{"id": 2}')
    async with topic.read() as records:
        assert [(await anext(records)).value for _ in range(2)] == [Order(1), Order(2)]
