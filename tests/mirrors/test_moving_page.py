"""The page on moving names the step whose omission makes a program read records twice."""

from pathlib import Path


def test_the_way_back_says_how_to_translate_a_programs_own_offsets():
    page = (Path(__file__).parents[2] / "docs/mirrors/moving.md").read_text()
    _, way_back = page.split("Prepare for a rollback")
    assert "--translate" in way_back
