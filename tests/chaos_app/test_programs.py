"""Each faulty program gets its finding, and each correct program passes."""

import json
import sys

import pytest

from cli.chaos_app import lessons
from tests.chaos_app.command import BILLING, PROGRAMS, PYTHON, report_of, write_orders, write_records
from tests.docs.snippets import ROOT

pytestmark = [pytest.mark.cluster, pytest.mark.long]

CHECK = f'--input orders=orders.jsonl --check "{PYTHON} {PROGRAMS}/rows.py"'
SINK = f"{CHECK} --reset 'rm -f billing.db billing.db-journal'"
EXACTLY_ONCE = "--guarantee exactly-once"
ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "id", "type": "long"}, {"name": "cents", "type": "long"}],
}


@pytest.mark.parametrize(
    ("program", "flags", "fault", "verdict", "mistake"),
    [
        ("batch_sink", SINK, "kill-after-commit", "missing", lessons.EARLY_COMMIT),
        ("no_flush", BILLING, "strand", "missing", lessons.EARLY_COMMIT),
        ("default_acks", BILLING, "lose-leader", "missing", lessons.WEAK_ACKS),
        ("plain_retries", BILLING, "retry-write", "reordered", lessons.PLAIN_RETRIES),
        ("plain_retries", f"{BILLING} {EXACTLY_ONCE}", "lose-response", "repeated", lessons.PLAIN_RETRIES),
        ("starts_at_end", BILLING, "kill-at-start", "missing", lessons.STARTS_AT_END),
        ("totals_in_memory", BILLING, "kill-after-commit", "wrong", lessons.SEPARATE_STATE),
        (
            "default_acks",
            f"{BILLING} {EXACTLY_ONCE}",
            "kill-before-commit",
            "repeated",
            lessons.SEPARATE_COMMIT,
        ),
    ],
    ids=lambda value: value if isinstance(value, str) and " " not in value else "",
)
def test_a_fault_exposes_its_mistake(program, flags, fault, verdict, mistake, tmp_path):
    write_orders(tmp_path)
    report = report_of(tmp_path, f"{flags} --fault {fault}", sys.executable, PROGRAMS / f"{program}.py")
    assert report["verdict"] == verdict
    assert report["faults"][0]["finding"]["cause"] == mistake.cause


@pytest.mark.parametrize(
    ("program", "flags"), [("exactly_once", BILLING), ("upsert", SINK)], ids=["topic", "table"]
)
def test_a_correct_program_passes(program, flags, tmp_path):
    write_orders(tmp_path)
    report = report_of(tmp_path, f"{flags} {EXACTLY_ONCE}", sys.executable, PROGRAMS / f"{program}.py")
    assert report["verdict"] == "passed"
    assert {result["outcome"] for result in report["faults"]} <= {"survived", "not applicable"}


def test_old_rows_must_not_hide_a_loss(tmp_path):
    write_orders(tmp_path)
    report = report_of(tmp_path, CHECK, sys.executable, PROGRAMS / "upsert.py")
    assert report["verdict"] == "inconclusive"
    assert "--reset" in report["remedy"]


@pytest.mark.parametrize(("flags", "verdict"), [("--dead-letters orders.failed", "passed"), ("", "missing")])
def test_avro_is_decoded_and_a_dead_letter_is_not_lost(flags, verdict, tmp_path):
    write_orders(tmp_path, 60)
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    flags = f"{BILLING} --format order.avsc --fault refuse-write {flags}"
    report = report_of(tmp_path, flags, sys.executable, PROGRAMS / "avro_dead_letters.py")
    assert report["verdict"] == verdict
    assert ("dead letter" in report["faults"][0]["details"]) == (verdict == "passed")
    assert report["compared"] == ["60 records of invoices, in the order of each key, without billed_at"]


@pytest.mark.parametrize(
    ("example", "flags", "value_of"),
    [
        (
            "asyncio_service/alerts.py",
            "--input readings=input.jsonl --output alerts",
            lambda number: {"sensor": f"sensor-{number}", "celsius": 70.0 + number % 40},
        ),
        (
            "exactly_once/billing.py",
            f"--input orders=input.jsonl --output invoices {EXACTLY_ONCE}",
            lambda number: {"id": number, "quantity": 2, "unit_cents": 100 + number},
        ),
        (
            "retries/mailer.py",
            "--input mail=input.jsonl --output mail.failed",
            lambda number: {
                "to": "nobody" if number % 10 == 0 else "ada@example.org",
                "text": f"No. {number}",
            },
        ),
        (
            "faststream_service/greeter.py",
            "--input users=input.jsonl --output greetings",
            lambda number: {"name": f"user {number}"},
        ),
    ],
    ids=["alerts", "billing", "mailer", "greeter"],
)
def test_an_example_passes(example, flags, value_of, tmp_path):
    write_records(tmp_path / "input.jsonl", value_of)
    assert report_of(tmp_path, flags, sys.executable, ROOT / "examples" / example)["verdict"] == "passed"


def test_the_web_example_passes(tmp_path):
    write_records(tmp_path / "orders.jsonl", lambda number: {"id": f"order-{number}", "cents": 100 + number})
    server = ["-m", "uvicorn", "--port", "0", "--app-dir", ROOT / "examples/fastapi_service", "shop:app"]
    report = report_of(tmp_path, "--input orders=orders.jsonl --output receipts", sys.executable, *server)
    assert report["verdict"] == "passed"
