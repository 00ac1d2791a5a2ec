"""The forms in which `kraft consume` prints: values for a pipe, raw bytes, templates and CSV."""

import io
import json

import pytest

from cli.commands.records.printing import MAX_PROBLEMS
from cli.commands.records.template import RecordTemplate
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.producing import RecordDraft
from tests.admin.frame.screen import Screen
from tests.admin.records.stored import AWKWARD, EPOCH, fill, numbered

TRACE = b"Timeout\r\n\tat pay\n\tat main\n"


async def test_a_pipe_gets_only_data_and_stderr_gets_the_remarks(cli, target, name):
    values = [b'{"n":1}', None, None, b"\0\xff", b'{"n":', b"a\nb"]
    await fill(target, name, [RecordDraft(each, b"k") for each in values])
    output = await cli.run(f"consume {name} --exit")
    assert output.stdout.splitlines() == ['{"n":1}', "null", "null", "0x00ff", '{"n":', r"a\nb"]
    remarks = {1: "tombstone", 3: "--format raw", 4: "not json: Input data was truncated", 5: "--format raw"}
    for line, (offset, words) in zip(output.stderr.splitlines(), remarks.items(), strict=True):
        assert line.startswith(f"warning: {name}-0@{offset}: ")
        assert words in line


async def test_the_remarks_on_undecodable_values_have_a_limit(cli, target, name):
    await fill(target, name, [RecordDraft(b"a")] * 50)
    output = await cli.run(f"consume {name} --exit --format json")
    assert (output.stdout, len(output.stderr.splitlines())) == ("a\n" * 50, MAX_PROBLEMS + 1)


async def test_raw_bytes_reach_a_pipe_and_a_file_but_no_screen(cli, start, target, name, tmp_path):
    await fill(target, name, [RecordDraft(each, b"\xff") for each in AWKWARD])
    pipe = io.TextIOWrapper(io.BytesIO(), "ascii")
    terminal, status = start(f"consume {name} --exit --format raw", out=pipe)
    assert (await status, terminal.err.getvalue()) == (0, "")
    assert pipe.buffer.getvalue() == b"".join((each or b"") + b"\n" for each in AWKWARD)
    raw = f"consume {name} --exit --format raw --key-format raw --template %k%s"
    await cli.run(raw, "--file", tmp_path / "bytes")
    assert (tmp_path / "bytes").read_bytes() == b"".join(b"\xff" + (each or b"") for each in AWKWARD)
    terminal, status = start(raw, out=Screen())
    assert await status == 0
    assert r"\x1b]0;title\x07" in terminal.out.getvalue()


async def test_templates(cli, target, name):
    order = RecordDraft(b'{"id":7,"items":[{"n":"a"},{"n":"b"}]}', b"k", (("h", b"1"), ("h", b"2")), 0, EPOCH)
    await fill(target, name, [order, RecordDraft(None, None, (), 0, EPOCH)])
    expected = {
        r"%t/%p@%o %T\n": f"{name}/0@0 {EPOCH}\n{name}/0@1 {EPOCH}\n",
        r"%k\t%K %S %h|": "k\t1 38 h=1,h=2|\t-1 -1 |",
        r"%{.id} %{.items[].n} %{header:h} 100%%\x00": "7 a,b 2 100%\0   100%\0",
        "%v": order.value.decode(),
    }
    for template, text in expected.items():
        assert (await cli.run(f"consume {name} --exit --template", template))[1:] == (text, "")
    for flag in ("-f", "--format"):
        assert "--template" in (await cli.run(f"consume {name} {flag}", r"%k %s\n", status=2)).stderr
    await cli.run(f"consume {name} --template %s -o json", status=2)


@pytest.mark.parametrize("text", ["", "{key}", "%", "%z", "%s\\", r"%s\q", "%{key}", "%{.a=1}", "%{.a", "%%"])
def test_a_wrong_template_gets_the_directives(text):
    with pytest.raises(OperationError, match=r"%k \(key\)"):
        RecordTemplate(text)


async def test_csv_tells_null_from_empty(cli, target, name, tmp_path):
    drafts = [RecordDraft(None, b"", (), 0, 0), RecordDraft(b'=a,"b"', None, (("h", None), ("i", b"")), 0, 0)]
    await fill(target, name, drafts)
    await cli.run(f"consume {name} --file", tmp_path / "out.CSV")
    rows = [
        "partition,offset,timestamp,key,value,headers",
        '0,0,1970-01-01T00:00:00.000Z,"",,',
        '0,1,1970-01-01T00:00:00.000Z,,"\'=a,""b""","h, i="',
    ]
    assert (tmp_path / "out.CSV").read_bytes().decode() == "\ufeff" + "\r\n".join([*rows, ""])
    output = await cli.run(f"consume {name} --exit -o csv")
    assert output.stdout.splitlines() == rows
    assert "cells of the column value are changed" in output.stderr


async def test_a_stack_trace_in_a_header_keeps_its_lines(cli, target, name):
    await fill(target, name, [RecordDraft(b"v", None, (("trace", TRACE), ("n", b"1")))])
    _, *lines = (await cli.run(f"consume {name} --exit -o table --pretty")).stdout.splitlines()
    assert lines == ["trace: Timeout", "      at pay", "      at main", "n: 1", "v"]


async def test_several_topics_are_merged_by_time(cli, target, name):
    await fill(target, name, numbered([0, 2, 3, 6]))
    await fill(target, f"{name}-2", numbered([1, 4, 5], 2), 2)
    both = f"consume {name} {name}-2 {name}"
    expected = {"--exit": [*range(7)], "--limit 3": [0, 1, 2], "--last 1 --field odd=1 --exit": [3, 5]}
    for flags, numbers in expected.items():
        lines = (await cli.run(f"{both} {flags}")).stdout.splitlines()
        assert [json.loads(each)["n"] for each in lines] == numbers
    assert f"{name}-2-1@0" in (await cli.run(f"{both} --exit -o table")).stdout
    assert (await cli.run(f"{both} --exit -o csv")).stdout.startswith("topic,partition,")
