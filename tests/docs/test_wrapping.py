"""The generated pages wrap their prose like the code."""

from tests.docs.wrapping import WIDTH, wrapped


def test_wrapping_keeps_code_and_tables_and_starts_no_list() -> None:
    full = "x" * (WIDTH - 4)
    fixed = f"| {full} | cell |\n\n    {full} code\n\n```\n{full} more code\n```\n\n"
    assert wrapped(f"{fixed}1. {full} `a b`\n2. short\n") == f"{fixed}1. {full}\n   `a b`\n2. short\n"
    assert wrapped(f"{full} a 12. Next") == f"{full}\na 12. Next"
