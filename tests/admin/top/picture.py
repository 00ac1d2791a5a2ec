"""Writes docs/pictures/top.png: `kraft top` on the showcase, after a broker was killed and came back."""

import asyncio
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

import matplotlib
from PIL import Image, ImageDraw, ImageFont
from rich.style import Style
from textual.strip import Strip

from benchmarks.admin.showcase import showcase
from tests.admin.support import CommandRunner
from tests.admin.top.seat import Seat, top

PICTURE = Path(__file__).parents[3] / "docs" / "pictures" / "top.png"
FONTS = Path(matplotlib.get_data_path()) / "fonts" / "ttf"
FONT_SIZE = 25
CELL_WIDTH = 15
CELL_HEIGHT = 29
MARGIN = 20
BACKGROUND = "#14171f"
FOREGROUND = "#d8dee9"
DIM = "#858fa3"
COLOURS = {1: "#f47983", 2: "#8fd18a", 3: "#ecc875", 4: "#6fa5f5", 5: "#c896f0", 6: "#62ccd9"}
BLOCKS = "▁▂▃▄▅▆▇█"
CALM_BARS = 78
OUTAGE_BARS = 5


def photograph(lines: Sequence[Strip]) -> Image.Image:
    """Draw the cells of a screen as a dark terminal does."""
    size = lines[0].cell_length * CELL_WIDTH + 2 * MARGIN, len(lines) * CELL_HEIGHT + 2 * MARGIN
    image = Image.new("RGB", size, BACKGROUND)
    pen = ImageDraw.Draw(image)
    fonts = [ImageFont.truetype(FONTS / f"DejaVuSansMono{weight}.ttf", FONT_SIZE) for weight in ("", "-Bold")]
    for row, strip in enumerate(lines):
        cells = ((character, each.style or Style()) for each in strip for character in each.text)
        for column, (character, style) in enumerate(cells):
            x = MARGIN + column * CELL_WIDTH
            y = MARGIN + row * CELL_HEIGHT
            right = x + CELL_WIDTH - 1
            bottom = y + CELL_HEIGHT - 1
            ink = DIM if style.dim else COLOURS.get(style.color and style.color.number, FOREGROUND)
            if style.reverse:
                pen.rectangle((x, y, right, bottom), ink)
                ink = BACKGROUND
            if style.underline:
                pen.line((x, bottom, right, bottom), ink, 2)
            if character in BLOCKS:
                height = CELL_HEIGHT * (BLOCKS.index(character) + 1) // len(BLOCKS)
                pen.rectangle((x, bottom + 1 - height, right, bottom), ink)
            elif character != " ":
                pen.text((x, y), character, ink, fonts[bool(style.bold)])
    return image


async def chart_grows(seat: Seat, bars: int) -> None:
    watcher = seat.app.navigator.watcher
    goal = len(watcher.traffic.rates) + bars
    while len(watcher.traffic.rates) < goal:
        await watcher.changed()


async def main() -> None:
    async with showcase() as shop:
        await CommandRunner().run("context add shop -b", shop.bootstrap)
        async with top("shop", size=(100, 30)) as seat:
            await chart_grows(seat, CALM_BARS)
            await shop.kill_broker()
            await seat.sees("2/3 brokers")
            await chart_grows(seat, OUTAGE_BARS)
            await shop.heal()
            await seat.sees("healthy")
            await CommandRunner().run("elect --execute --context shop")
            await chart_grows(seat, 2 * OUTAGE_BARS)
            PICTURE.parent.mkdir(exist_ok=True)
            photograph(seat.app.canvas.lines).quantize().save(PICTURE, optimize=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as contexts:
        os.environ["XDG_CONFIG_HOME"] = contexts
        asyncio.run(main())
