"""Compose's rules: interpolation, files of variables, merging, ports and mounts."""

import pytest

from cli.dev.compose.file.container_files import ContainerFiles, content_of
from cli.dev.compose.file.variables import interpolate, read_env_file
from kraft.admin.operations.as_code.resources import Place
from kraft.admin.operations.errors import OperationError
from tests.cli.compose.files import services_in

VARIABLES = {"A": "a", "EMPTY": ""}


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("$A-${A}b $$A $$$A", "a-ab $A $a"),
        ("${NONE:-x} ${EMPTY:-x} ${EMPTY-x} ${NONE-x}", "x x  x"),
        ("${A:+x} ${EMPTY:+x} ${EMPTY+x} ${NONE+x}", "x  x "),
        ("${NONE:-${EMPTY:-$A}}:${A:?}${EMPTY?}", "a:a"),
        ("${A:-${NONE:?}} ${NONE:-{b}}", "a {b}"),
        ("$NONE$ $1 $(date) $", "$ $1 $(date) $"),
    ],
)
def test_interpolation(text, result):
    assert interpolate(text, VARIABLES, Place("f", 1)) == result


@pytest.mark.parametrize("text", ["${", "${}", "${A b}", "${1}", "${EMPTY:?}", "${N:-" * 500 + "}" * 500])
def test_a_wrong_or_missing_variable_names_its_line(text):
    with pytest.raises(OperationError, match=r"^f:7: "):
        interpolate(text, VARIABLES, Place("f", 7))


def test_a_file_of_variables(tmp_path):
    lines = [
        "# a comment",
        "export ONE = 1 # a comment",
        "TWO: x#y\r",
        r"LITERAL='$A\n'",
        r'QUOTED="$ONE\t\$A',
        'more" # a comment',
        "A",
        "NONE",
        "BLANK=",
    ]
    (tmp_path / ".env").write_bytes("\n".join(lines).encode())
    assert read_env_file(tmp_path / ".env", VARIABLES) == {
        "ONE": "1",
        "TWO": "x#y",
        "LITERAL": r"$A\n",
        "QUOTED": "1\t$A\nmore",
        "A": "a",
        "BLANK": "",
    }
    (tmp_path / ".env").write_text("A=1\nB='secret\n")
    with pytest.raises(OperationError, match=r"\.env:2: the line is not NAME=VALUE"):
        read_env_file(tmp_path / ".env", {})


def test_the_order_of_a_services_variables(tmp_path):
    text = """
        x-shared: &shared {ANCHOR: yes, OWN: anchor}
        services:
          a:
            build: {context: image, args: {TAG: 4}}
            env_file: [a.env, {path: missing.env, required: false}]
            environment: {<<: *shared, OWN: 010, SHELL_WINS: $BOTH, PASSED, ABSENT}
    """
    files = {
        ".env": "BOTH=file\nPASSED=passed",
        "a.env": "OWN=env_file\nFILE=env_file\nABSENT=env_file",
        "image/Dockerfile": "ARG TAG=3\nFROM apache/kafka:$TAG\nENV FILE=image \\\n IMAGE=image\n",
    }
    service = services_in(tmp_path, text, files, BOTH="shell")["a"]
    assert service.image == "apache/kafka:4"
    assert service.environment == {
        "ANCHOR": "yes",
        "OWN": "010",
        "SHELL_WINS": "shell",
        "PASSED": "passed",
        "FILE": "env_file",
        "IMAGE": "image",
    }


def test_files_extend_include_and_override_each_other(tmp_path):
    text = """
        include: [other/compose.yaml]
        services:
          a: {extends: {file: base/base.yaml, service: base}, environment: [TWO=own], ports: ["1:1"]}
          gone: {image: x}
    """
    files = {
        "base/base.yaml": "services: {base: {environment: {ONE: 1, TWO: 2, X: x}, volumes: [./f:/f]}}",
        "base/f": "of the base",
        "other/compose.yaml": "services: {b: {image: $IMAGE}}",
        "other/.env": "IMAGE=included",
        "compose.override.yaml": """
            services:
              a: {ports: !override ["2:2"], environment: {X: !reset null}}
              gone: !reset null
        """,
    }
    services = services_in(tmp_path, text, files)
    assert (list(services), services["b"].image) == (["b", "a"], "included")
    assert services["a"].environment == {"ONE": "1", "TWO": "own"}
    assert (services["a"].published(1), services["a"].published(2)) == ([], [2])
    assert content_of(services["a"], "/f") == b"of the base"


@pytest.mark.parametrize(
    "text", ["include: [compose.yaml]", "services: {a: {extends: a}}", "services: {../a: {image: x}}"]
)
def test_circles_and_paths_as_names_are_refused(tmp_path, text):
    with pytest.raises(OperationError, match=r"compose\.yaml:1: "):
        services_in(tmp_path, text)


def test_the_forms_of_ports(tmp_path):
    text = """
        services:
          a:
            ports: [1, 22:2, "127.0.0.1:33:3", "[::1]::4", 55-56:5-6, 77:7/udp, {target: 8, published: "88"}]
    """
    service = services_in(tmp_path, text)["a"]
    assert [service.published(each) for each in range(1, 10)] == [
        [0],
        [22],
        [33],
        [0],
        [55],
        [56],
        [],
        [88],
        [],
    ]


def test_the_innermost_mount_counts_and_the_project_stays_unchanged(tmp_path):
    text = """
        services:
          a:
            build: .
            volumes: [./outer:/etc/x:ro, ./inner:/etc/x/b, data:/etc/x/hidden, /anonymous]
            secrets: [token]
            configs: [{source: inline, target: /etc/x/c}]
        secrets: {token: {file: inner}}
        configs: {inline: {content: "costs $$1"}}
    """
    files = {"outer/a": "a", "outer/hidden/a": "a", "inner": "b", "Dockerfile": "FROM x\nCOPY inner /opt/\n"}
    copies = ContainerFiles(services_in(tmp_path, text, files)["a"], tmp_path / "root")
    copies.copy_folder("etc/x")
    for path in ("/run/secrets/token", "/opt/inner", "/etc/x/hidden/a", "/etc/x/../../compose.yaml"):
        copies.copy(path)
    found = [each for each in copies.root.rglob("*") if each.is_file()]
    assert {each.relative_to(copies.root).as_posix(): each.read_text() for each in found} == {
        "etc/x/a": "a",
        "etc/x/b": "b",
        "etc/x/c": "costs $1",
        "run/secrets/token": "b",
        "opt/inner": "b",
    }
    assert sorted(each.name for each in (tmp_path / "outer").iterdir()) == ["a", "hidden"]
