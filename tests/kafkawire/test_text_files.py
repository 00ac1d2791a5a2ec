"""A file is UTF-8, or has a byte order mark. Only Java's properties may be Latin-1."""

import pytest

from kafkawire.codec.properties import decode_properties
from kafkawire.codec.text_files import NotTextError, decode_ascii_format, decode_text


@pytest.mark.parametrize("decode", [decode_text, decode_ascii_format, decode_properties])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_a_mark_names_the_encoding_and_is_no_part_of_the_text(decode, encoding):
    assert decode("\ufeffa=Köln\r\n\ufeffb=😀".encode(encoding)) == "a=Köln\r\nb=😀"


@pytest.mark.parametrize(
    "data",
    ["Köln".encode("cp1252"), "ab".encode("utf-16-le"), "ab".encode("utf-16-be"), "ab".encode("utf-16")[:-1]],
    ids=["code page", "no mark, little-endian", "no mark, big-endian", "cut off"],
)
def test_no_other_encoding_is_guessed(data):
    with pytest.raises(NotTextError):
        decode_text(data)


def test_a_comment_in_latin_1_does_not_garble_a_property_in_utf_8():
    assert decode_properties("# Größe\n".encode("latin-1") + "a=Köln".encode()) == "# Größe\na=Köln"


def test_an_ascii_format_may_have_a_comment_in_any_code_page():
    assert decode_ascii_format("Köln\n-----BEGIN".encode("cp1252")).endswith("\n-----BEGIN")
