"""A guide's outputs are renewed when their form changes, and only then."""

from tests.docs.outputs import with_outputs

PAGE = "```console\n$ curl a\nfrom curl\n$ kraft topics list\nname    size\norders  1.5 KiB\n```\n"


def test_other_figures_leave_the_page_alone():
    assert with_outputs(PAGE, ["name   size\norders 900 B\n"]) == PAGE


def test_a_new_column_is_written():
    output = "name    id  size\norders  7   1.5 KiB\n"
    assert (
        with_outputs(PAGE, [output]) == f"```console\n$ curl a\nfrom curl\n$ kraft topics list\n{output}```\n"
    )
