"""Runs `kraft chaos app` as a user does."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

PROGRAMS = Path(__file__).with_name("programs")
BILLING = "--input orders=orders.jsonl --output invoices"
PYTHON = shlex.quote(sys.executable)


def write_records(path, value_of, count=240):
    """A file of records with eight keys."""
    lines = [{"key": f"customer-{number % 8}", "value": value_of(number)} for number in range(count)]
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))


def write_orders(directory, count=240):
    write_records(directory / "orders.jsonl", lambda number: {"id": number, "cents": 100 + number}, count)


def command_line(flags, *program):
    """Tests run side by side, so none may take port 9092."""
    own = ["--port", "0", "--out", "out", *shlex.split(flags)]
    return [sys.executable, "-m", "kraft", "chaos", "app", *own, "--", *map(str, program)]


def chaos_app(directory, flags, *program):
    line = command_line(flags, *program)
    return subprocess.run(line, cwd=directory, capture_output=True, text=True, check=False)


def report_of(directory, flags, *program):
    """The JSON report of a trial that has come to a verdict."""
    done = chaos_app(directory, flags, *program)
    print(done.stderr, done.stdout)
    report = json.loads((directory / "out/report.json").read_text())
    assert done.returncode == {"passed": 0, "inconclusive": 3}.get(report["verdict"], 1)
    assert f"{report['verdict'].upper()}: " in done.stdout
    return report
