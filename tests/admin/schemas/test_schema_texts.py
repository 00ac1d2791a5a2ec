"""Files of schemas, their entries in YAML, and their differences."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kraft.admin.operations.as_code.files import read_inventory
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.schemas import texts


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_a_file_may_come_from_any_editor(tmp_path, encoding):
    (path := tmp_path / "a.proto").write_bytes("// Köln\r\nmessage A {\r}".encode(encoding))
    assert texts.read_schema_file(path) == "// Köln\nmessage A {\n}"


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16-le", "utf-16-be"])
def test_the_encoding_of_a_file_is_not_guessed(tmp_path, encoding):
    (path := tmp_path / "a.proto").write_bytes("// Köln".encode(encoding))
    with pytest.raises(ValueError, match="save it as UTF-8"):
        texts.read_schema_file(path)


def test_files_and_comparisons_are_limited(tmp_path, monkeypatch):
    monkeypatch.setattr(texts, "MAX_FILE_BYTES", 2)
    monkeypatch.setattr(texts, "MAX_COMPARED_LINES", 2)
    (path := tmp_path / "a").write_text("abc")
    with pytest.raises(ValueError, match="larger"):
        texts.read_schema_file(path)
    lines = texts.difference("=\n" * 9 + "a\nb\nc", "=\n" * 9 + "x\nb\ny")
    assert "".join(each.sign for each in lines) == "…    ---+++"


def test_an_added_field_has_its_own_brackets():
    old, new = map(texts.indented, ('[{"a": 1, "c": 0}]', '[{"a": 2, "c": 0}, {"b": 3}]'))
    assert [each.text.strip() for each in texts.difference(old, new) if each.sign == "+"][-1] == "}"


@given(st.text("ab}", max_size=4), st.text("ab}", max_size=4))
def test_a_difference_has_both_texts(old, new):
    lines = texts.difference("\n".join(old), "\n".join(new))
    sides = ["".join(each.text for each in lines if each.sign != other) for other in "+-"]
    assert sides == (["", ""] if old == new else [old, new])


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ("lost.avsc", "lost.avsc"),
        ("{schema: {type: int}}", "must be a string"),
        ("{schema: a, file: b}", "either"),
        ("{schema: a, versions: []}", "both a schema and a list of versions"),
        ("{schema: a, format: xml}", "format"),
        ("{compatibility: some}", "BACKWARD"),
        ("[{schema: a, version: 2}, {schema: b, version: 2}]", "oldest"),
        ("[{schema: a, references: [c]}, {schema: b}]", "only the last"),
    ],
)
def test_a_mistake_in_an_entry_names_its_line(entry, reason):
    with pytest.raises(OperationError, match=f"^f.yaml:2: .*{reason}"):
        read_inventory([("f.yaml", f"schemas:\n  a: {entry}")])
