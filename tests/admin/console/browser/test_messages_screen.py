"""The messages screen finds, tails, decodes and replays records."""

import msgspec
import pytest
from playwright.async_api import Page, Route, expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.gestures import (
    button,
    confirm,
    figure,
    fill,
    link,
    open_dialog,
    preview,
    record_keys,
    rows,
    set_hidden,
)
from tests.admin.records.stored import fill_with_dead_letters
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools


def numbered(*numbers: int) -> list[str]:
    return [f"order-{number}" for number in numbers]


async def test_records_are_found_by_key_value_field_header_and_time(target: Target, orders: str) -> None:
    searches = [
        ({"Key": "order-7"}, [7]),
        ({"Value contains": "failed"}, [40, 20, 0]),
        ({"JSON field": "total>=20 && status=failed"}, [40, 20]),
        ({"Header": "shop=north", "Partitions": "1"}, [3, 1]),
        ({"From": "2025-01-01 21:10", "Until": "2025-01-01 21:13"}, [10, 11, 12]),
    ]
    async with console_page(target, ConsoleOptions(), timezone_id="Asia/Tokyo") as page:
        await visit(page, f"#/messages?topic={orders}")
        await expect(record_keys(page)).to_have_text(numbered(*range(59, 9, -1)))
        await expect(rows(page, "Records").first).to_contain_text("2025-01-01 21:59:00.000")
        await link(page, "Older records").click()
        await expect(record_keys(page)).to_have_text(numbered(*range(9, -1, -1)))

        await button(page, "More").click()
        for values, numbers in searches:
            await fill(page, values)
            await page.keyboard.press("Enter")
            await expect(record_keys(page)).to_have_text(numbered(*numbers))
            await fill(page, dict.fromkeys(values, ""))

        await visit(page, f"#/messages?topic={orders}&key=order")
        await expect(page.get_by_text("No record matches")).to_be_visible()
        await fill(page, {"From": "2025-02-30"})
        await page.keyboard.press("Enter")
        await expect(page.get_by_role("alert")).to_contain_text("2025-02-30")


async def test_the_tail_shows_new_matches_and_rests_when_hidden_or_paused(
    page: Page, target: Target, topic: str
) -> None:
    async def produce(*keys: bytes) -> None:
        await produce_records(target, topic, [RecordDraft(b"v", key) for key in keys])

    def disconnection():
        return page.expect_event("requestfailed", lambda request: "follow=true" in request.url)

    await visit(page, f"#/messages?topic={topic}&key=a*")
    await button(page, "Live").click()
    await expect(page.get_by_text("Waiting for records")).to_be_visible()
    await produce(b"a1", b"b1", b"a2")
    await expect(record_keys(page)).to_have_text(["a2", "a1"])

    async with disconnection():
        await set_hidden(page, hidden=True)
    await produce(b"a3")
    await set_hidden(page, hidden=False)
    await expect(record_keys(page)).to_have_text(["a3", "a2", "a1"])

    async with disconnection():
        await button(page, "Pause").click()
    await produce(b"a4")
    await button(page, "Resume").click()
    await expect(record_keys(page)).to_have_text(["a4", "a3", "a2", "a1"])

    await produce(*(b"a%d" % number for number in range(3000)))
    await expect(record_keys(page)).to_have_text([f"a{number}" for number in range(2999, 2949, -1)])


async def test_a_replay_writes_the_previewed_records_once(page: Page, target: Target, orders: str) -> None:
    async def lose_the_response(route: Route) -> None:
        await route.fetch()
        await route.abort()

    async def time_out_in_a_proxy(route: Route) -> None:
        await route.fetch()
        await route.fulfill(status=504, body="Gateway Timeout")

    retries = f"{orders}-retries"
    await create_topic(target, retries, partitions=1, replication_factor=1)
    await visit(page, f"#/messages?topic={orders}&value=failed")
    dialog = await open_dialog(page, "Replay matches", {"Destination topic": retries})
    await preview(dialog)
    await expect(figure(dialog, "Records")).to_have_text("3")
    await expect(rows(page, "Sample")).to_contain_text(numbered(0, 20, 40))
    await page.route("**/apply", lose_the_response, times=1)
    await button(dialog, "Replay").click()
    await expect(dialog.get_by_role("alert")).to_contain_text("does not answer")
    await page.route("**/apply", time_out_in_a_proxy, times=1)
    await button(dialog, "Replay").click()
    await expect(dialog.get_by_role("alert")).to_contain_text("504")
    assert await button(dialog, "Preview").count() == 0, "a new plan would write the records again"
    await expect(dialog.get_by_role("alert")).to_contain_text("may be running or done")
    await confirm(dialog, "Replay")

    await visit(page, f"#/messages?topic={orders}&record=1-3")
    await preview(await open_dialog(page, "Replay", {"Destination topic": retries}))
    await confirm(dialog, "Replay")
    await visit(page, f"#/messages?topic={retries}&order=oldest")
    await expect(record_keys(page)).to_have_text(numbered(0, 20, 40, 7))


@only_kraft
async def test_dead_letters_return_to_their_origin_and_get_a_mark(
    page: Page, target: Target, topic: str
) -> None:
    await fill_with_dead_letters(target, topic, 3)
    marks = rows(page, "Records").get_by_text("replayed")
    await visit(page, f"#/messages?topic={topic}.failed&record=0-1")
    dialog = await open_dialog(page, "Replay")
    await expect(dialog.get_by_label("Destination").locator(":checked")).to_have_text(f"The origin: {topic}")
    await preview(dialog)
    await confirm(dialog, "Replay")
    await expect(marks).to_have_count(1)
    await expect(page.get_by_role("region", name="Record", exact=True)).to_contain_text("replayed")

    await preview(await open_dialog(page, "Replay matches"))
    await expect(figure(dialog, "Records")).to_have_text("2")
    await expect(figure(dialog, "Replayed before")).to_have_text("1")
    await confirm(dialog, "Replay")
    await expect(marks).to_have_count(3)
    await visit(page, f"#/messages?topic={topic}&order=oldest")
    await expect(record_keys(page)).to_have_text(["k1", "k0", "k2"])


@only_kraft
async def test_a_record_stays_text(page: Page, target: Target, topic: str) -> None:
    markup = '<img src="x" onerror="console.error(1)"><script>console.error(2)</script>'
    shown = {
        markup.encode(): markup,
        b"=1+1": "=1+1",
        "\x1b[31mred \u202edesrever".encode(): r"\u001b[31mred \u202edesrever",
        b'{"id":12345678901234567890123,"2":1.10,"1":[],"s":"a\\",{"}': (
            '{\n  "id": 12345678901234567890123,\n  "2": 1.10,\n  "1": [],\n  "s": "a\\",{"\n}'
        ),
        rb'["caf\u00e9 \ud83d\ude00 \\u00e9 \u0022 \u202e"]': '[\n  "café 😀 \\\\u00e9 \\u0022 \\u202e"\n]',
        msgspec.msgpack.encode({"id": 2**63}): '{\n  "id": 9223372036854775808\n}',
        None: "null",
        b"x" * 300_000: "x" * 100_000,
    }
    headers = ((markup, markup.encode()), ("id", b"\xff"))
    await produce_records(
        target, topic, [RecordDraft(value, markup.encode(), headers) for value in [*shown, b"\xff\xfe\x00"]]
    )
    record = page.get_by_role("region", name="Record")
    for offset, text in enumerate(shown.values()):
        await visit(page, f"#/messages?topic={topic}&record=0-{offset}")
        texts = await record.locator("pre, dt, dd").all_text_contents()
        assert texts == [markup, text, markup, markup, "id", "binary ff"]
    await expect(record).to_contain_text("200,000 characters are not shown")
    await expect(rows(page, "Records").first).to_contain_text("binary")
    await expect(page.locator("main img, main script")).to_have_count(0)

    async with page.expect_download() as download:
        await link(page, "CSV").click()
    assert ",'=1+1," in (await (await download.value).path()).read_text(encoding="utf-8")

    await button(page, "More").click()
    await page.get_by_role("search").get_by_label("Value format").select_option("JSON")
    await button(page, "Search").click()
    await expect(rows(page, "Records").last).to_contain_text("broken")


@only_kraft
async def test_dead_letters_show_their_reason_and_lose_it_in_a_replay(
    page: Page, target: Target, topic: str
) -> None:
    headers = (("kraft.failure.message", b"no stock"), ("shop", b"north"))
    await produce_records(target, topic, [RecordDraft(b'{"total": 1}', b"k", headers)])
    column = rows(page, "Records").locator(".record-header")
    await visit(page, f"#/messages?topic={topic}&field=totl>0")
    await expect(page.get_by_role("main")).to_contain_text("Did you mean 'total'?")
    await link(page, "Clear the search").click()
    await expect(column).to_have_text(["no stock"])

    changes = {"Destination topic": topic, "Drop headers": "kraft.failure.*", "Add headers": "shop=south"}
    dialog = await open_dialog(page, "Replay matches", changes)
    await preview(dialog)
    await confirm(dialog, "Replay")
    await expect(column).to_have_text(["", "no stock"])
    await page.get_by_label("Header column").select_option("Column: shop")
    await expect(column).to_have_text(["south", "north"])
