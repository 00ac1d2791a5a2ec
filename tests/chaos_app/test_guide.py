"""The guide's program has the finding that the guide shows, and passes after the guide's fix."""

import re
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from tests.chaos_app.command import BILLING, report_of
from tests.docs.snippets import ROOT, snippets_of

pytestmark = pytest.mark.cluster

GUIDE = ROOT / "docs/chaos-app.md"
PROGRAM, FIX = (snippet.code for snippet in snippets_of(GUIDE))
TEXT = " ".join(GUIDE.read_text(encoding="utf-8").split())


@pytest.fixture
def directory(tmp_path):
    (making_of_orders,) = re.findall(
        r"python -c '.*?' > orders\.jsonl", GUIDE.read_text(encoding="utf-8"), re.DOTALL
    )
    subprocess.run(
        making_of_orders.replace("python", sys.executable, 1), shell=True, cwd=tmp_path, check=True
    )
    assert f"kraft chaos app {BILLING} -- python billing.py" in TEXT
    return tmp_path


def test_the_program_loses_invoices(directory):
    (directory / "billing.py").write_text(PROGRAM)
    report = report_of(
        directory, f"{BILLING} --fault kill-before-commit,refuse-write", sys.executable, "billing.py"
    )

    survived, failed = report["faults"]
    assert (report["verdict"], survived["outcome"], failed["outcome"]) == ("missing", "survived", "failed")
    finding = failed["finding"]
    for shown in ("story", "cause", "remedy"):
        assert finding[shown] in TEXT
    assert finding["command"].endswith(f"{BILLING} --fault refuse-write -- {sys.executable} billing.py")
    assert "refused: TOPIC_AUTHORIZATION_FAILED" in [moment["outcome"] for moment in finding["timeline"]]
    assert ElementTree.parse(directory / "out/junit.xml").getroot().get("failures") == "1"


@pytest.mark.long
def test_the_fixed_program_passes(directory):
    fixed = PROGRAM.replace("consumer.subscribe", f"{FIX}\nconsumer.subscribe")
    fixed = fixed.replace("message.key())", "message.key(), on_delivery=delivered)")
    (directory / "billing.py").write_text(fixed)
    report = report_of(directory, BILLING, sys.executable, "billing.py")
    assert report["verdict"] == "passed"
    assert report["summary"] in TEXT
