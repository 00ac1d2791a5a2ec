"""Searches, live tails and exports through the API."""

import csv
import io
import json

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kraft.admin.console.api.coding import encode_json
from kraft.admin.console.routes.records import MAX_PAGE
from kraft.admin.console.state import MAX_SEARCHES
from kraft.admin.operations.records.json_lines import parse_line
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from tests.admin.console.calling import ApiClient, next_line
from tests.waiting import until


async def test_records_are_found_by_key_value_header_field_and_time(api: ApiClient, topic: str) -> None:
    await api.apply(await api.post(f"topics/{topic}/alter", set={"retention.ms": "-1"}))
    values = [json.dumps({"n": n}) for n in range(3)]
    for n, value in enumerate(values):
        await api.post(
            f"topics/{topic}/records", key=f"{n}", value=value, headers={"h": f"{n}"}, timestamp=1000 * n
        )
    for query in (
        {"key": "1"},
        {"value": ": 1"},
        {"header": "h=1"},
        {"field": ["n>0", "n<2"]},
        {"start": "1970-01-01T00:00:00.5Z", "until": "1970-01-01T00:00:01.5Z"},
    ):
        assert await api.values(topic, **query) == [values[1]], query
    assert await api.values(topic, key="null") == []
    assert await api.values(topic, last=2) == values[1:]
    assert await api.values(topic, newest_first="true", partition=0) == values[::-1]


async def test_the_digest_of_a_record_finds_exactly_its_key(
    api: ApiClient, target: Target, topic: str
) -> None:
    keys = [b"a*", b"ab", rb"a\*", b"\xff", b"ff", b"0xff", b"", b"\x91\x01", b"\x91\xcc\x01", b"[1]", None]
    await produce_records(target, topic, [RecordDraft(b"%d" % n, key) for n, key in enumerate(keys)])
    *digests, null = [
        (await api.get(f"topics/{topic}/records/0/{n}"))["key_sha256"] for n in range(len(keys))
    ]
    assert null is None
    for n, digest in enumerate(digests):
        assert await api.values(topic, key_sha256=digest) == [f"{n}"]


async def test_a_record_is_written_in_a_format(api: ApiClient, topic: str) -> None:
    await api.post(f"topics/{topic}/records", key="ff", key_format="hex", value="[1]", value_format="msgpack")
    await api.post(f"topics/{topic}/records", 400, value="{", value_format="json")
    (record,) = (await api.get(f"topics/{topic}/records"))["records"]
    assert (record["key"]["size"], record["value"]["format"]) == (1, "msgpack")


async def test_a_page_is_limited_and_leads_to_the_rest(api: ApiClient, target: Target, topic: str) -> None:
    await produce_records(target, topic, [RecordDraft(b"a")] * MAX_PAGE + [RecordDraft(b"z" * 5000)])
    page = await api.get(f"topics/{topic}/records", limit=MAX_PAGE + 1)
    assert len(page["records"]) == MAX_PAGE
    (cut,) = (await api.get(f"topics/{topic}/records", cursor=page["cursor"]))["records"]
    assert cut["value"]["truncated"]
    assert (await api.get(f"topics/{topic}/records/0/{MAX_PAGE}"))["value"]["text"] == "z" * 5000


async def test_a_search_reports_its_progress(api: ApiClient, target: Target, topic: str) -> None:
    await produce_records(target, topic, [RecordDraft(b"v", b"%d" % n) for n in range(10)])
    async with api.http.get(f"/api/topics/{topic}/search?key=7") as response:
        assert (await next_line(response, "record"))["record"]["offset"] == 7
        assert (await next_line(response, "progress"))["matched"] == 1
        end = await next_line(response, "end")
    assert (end["done"], end["total"], end["cursor"]) == (10, 10, None)
    assert topic in (await api.get(f"topics/{topic}x/search", 404))["next_step"]


async def test_tails_are_live_limited_and_cancelled_by_leaving(api: ApiClient, topic: str) -> None:
    async def is_served() -> bool:
        async with await api.follow(topic) as response:
            return response.ok

    tails = [await api.follow(topic) for _ in range(MAX_SEARCHES)]
    await api.get(f"topics/{topic}/records", 429)
    await api.post(f"topics/{topic}/records", value="live")
    for tail in tails:
        assert (await next_line(tail, "record"))["record"]["value"]["text"] == "live"
        tail.close()
    await until(is_served)


@pytest.mark.long
async def test_the_tail_of_a_deleted_topic_ends_with_an_error(api: ApiClient, topic: str) -> None:
    async with await api.follow(topic) as tail:
        await api.apply(await api.post(f"topics/{topic}/delete"))
        assert topic in (await next_line(tail, "error"))["error"]["reason"]


async def test_exports_keep_text_inert_and_json_lines_lose_nothing(
    api: ApiClient, target: Target, topic: str
) -> None:
    cells = {
        "=1+1": "'=1+1",
        " @SUM(A1)": "' @SUM(A1)",
        "a;=1+1": "a;'=1+1",
        'a;"=1+1;': "a;\"'=1+1;",
        "-5": "-5",
        'say "é",\n=2': 'say "é",\\n=2',
        "<b>left\u202e": "<b>left\\u202e",
    }
    values = [*(each.encode() for each in cells), b"\x1b[2J", b"\xff\x00", None]
    await produce_records(target, topic, [RecordDraft(each, b"+k", (("=h", b"v"),)) for each in values])
    exports = {}
    for kind in ("csv", "jsonl"):
        async with api.http.get(f"/api/topics/{topic}/records?format={kind}") as response:
            assert response.content_disposition.filename == f"{topic}.{kind}"
            exports[kind] = await response.text("utf-8-sig")
            assert not {"\x1b", "\u202e"} & set(exports[kind])
    by_semicolons = csv.reader(io.StringIO(exports["csv"]), delimiter=";")
    assert not [cell for row in by_semicolons for cell in row if cell.startswith("=")]
    rows = list(csv.DictReader(io.StringIO(exports["csv"])))
    assert [row["value"] for row in rows[: len(cells)]] == list(cells.values())
    assert {(row["key"], row["headers"]) for row in rows} == {("'+k", "'=h=v")}
    assert [parse_line(line.encode(), 0).value for line in exports["jsonl"].splitlines()] == values


async def test_a_64_bit_number_goes_in_and_out_as_digits(api: ApiClient, topic: str) -> None:
    await api.apply(
        await api.post(f"topics/{topic}/alter", set={"message.timestamp.after.max.ms": f"{2**63 - 1}"})
    )
    await api.post(f"topics/{topic}/records", value=f'{{"id":{2**62 + 1}}}', timestamp=f"{2**53 + 1}")
    record = await api.get(f"topics/{topic}/records/0/0")
    await api.apply(await api.post(f"topics/{topic}/delete"))  # a doctor would find the future timestamp
    assert (record["offset"], record["timestamp"]) == (0, f"{2**53 + 1}")
    assert record["value"]["text"] == f'{{"id":{2**62 + 1}}}'


@given(st.integers(-(2**63), 2**63 - 1))
@example(-(2**53) - 1)
def test_json_survives_a_parser_that_has_only_doubles(number: int) -> None:
    text = f":{number}\x9b"
    parsed = json.loads(encode_json({"list": [number], "text": text}), parse_int=float)
    assert (int(parsed["list"][0]), parsed["text"]) == (number, text)
