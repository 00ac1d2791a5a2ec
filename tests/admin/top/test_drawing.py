"""Tables, lines and charts of `kraft top`, without a cluster."""

import pytest

from cli.terminal.tables import size
from cli.top.drawing.charts import bars
from cli.top.drawing.columns import Column, numbers
from cli.top.drawing.lines import folded, in_ascii, line, painted, paragraph
from cli.top.drawing.panes import TablePane, TextPane

COLUMNS = (
    Column("NAME", lambda row: row[0]),
    numbers("SIZE", lambda row: row[1], size),
    Column("REMARK", lambda row: "optional", optional=True),
)


def table(rows, columns=COLUMNS) -> TablePane:
    pane = TablePane(columns, lambda row: row[0])
    pane.update(rows)
    return pane


def texts(pane, width=60, height=10) -> list[str]:
    return [each.text.rstrip() for each in pane.lines(width, height)]


def test_a_table_of_10_000_rows_formats_only_the_visible_rows() -> None:
    formatted = []
    pane = table([(number,) for number in range(10_000)], [Column("N", formatted.append)])
    pane.move(20_000)
    pane.lines(80, 21)
    assert formatted == [(number,) for number in range(9980, 10_000)]
    assert pane.position == "10,000/10,000"


def test_the_selection_stays_on_its_item_until_the_item_is_gone() -> None:
    pane = table([("a", 3), ("b", 2), ("c", 1)])
    pane.move(1)
    pane.update([("new", 0), ("c", 1), ("a", 3), ("b", 9)])
    assert pane.selected == ("b", 9)
    pane.update([("c", 1), ("a", 3)])
    assert pane.selected == ("a", 3)
    pane.update([])
    assert pane.selected is None


def test_a_tail_follows_new_rows_until_the_user_moves() -> None:
    pane = table([("a", 0)])
    pane.follows_top = True
    pane.update([("b", 0), ("a", 0)])
    assert pane.selected == ("b", 0)
    pane.move(1)
    pane.update([("c", 0), ("b", 0), ("a", 0)])
    assert pane.selected == ("a", 0)


def test_sizes_are_sorted_by_number() -> None:
    pane = table([("a", 900), ("b", None), ("c", 2048)])
    pane.sort_by_next()
    pane.sort_by_next()
    assert [name for name, _ in pane.rows] == ["c", "a", "b"]
    assert "SIZE↓" in texts(pane)[0]
    pane.reverse()
    assert [name for name, _ in pane.rows] == ["b", "a", "c"]


@pytest.mark.parametrize(
    ("words", "names"),
    [("ORD", ["orders", "orders-7"]), ("ord !7", ["orders"]), ("7", ["orders-7"]), ("(", [])],
)
def test_a_filter_reads_names_and_no_numbers(words, names) -> None:
    pane = table([("orders", 7), ("orders-7", 1), ("mail", 7)])
    pane.filter(words)
    assert [name for name, _ in pane.rows] == names


def test_a_narrow_table_hides_and_cuts_but_keeps_numbers_and_scrolls_to_the_rest() -> None:
    pane = table([("n" * 40 + "end", 2048)])
    assert texts(pane, 30)[1] == "n" * 20 + "…  2.0 KiB"
    pane.shift = 1000
    assert texts(pane, 30)[1].endswith("end  2.0 KiB  optional")


def test_wide_characters_keep_every_width() -> None:
    pane = table([("注文" * 20, 1), ("é🙂", 2)])
    for width in range(1, 50):
        assert {len(in_ascii(each).text) for each in pane.lines(width, 5)} == {width}


def test_text_is_neither_markup_nor_an_escape() -> None:
    text = "[red]a[/]\x1b]0;title\x07\x1b[2J\u202e"
    shown = r"[red]a[/]\x1b]0;title\x07\x1b[2J\u202e"
    assert line(text).text == painted(text).text == paragraph(text, 80)[0].text == shown


def test_a_folded_line_keeps_its_colour() -> None:
    lines = [painted(each) for each in folded("a\x1b[32m注文票\x1b[0m\nb", 4)]
    assert [each.text for each in lines] == ["a注", "文票", "b"]
    assert next(iter(lines[1])).style.color.number == 2


def test_a_text_follows_its_end_until_the_user_goes_up() -> None:
    pane = TextPane()
    pane.content = list("abcd")
    pane.follows_end = True
    assert texts(pane, height=2) == ["c", "d"]
    pane.move(-1)
    pane.content = list("abcde")
    assert texts(pane, height=2) == ["b", "c"]


def test_a_chart_scales_its_newest_values() -> None:
    assert bars([99, 0, 4, 8], 3, 2) == ["  █", "▁██"]
