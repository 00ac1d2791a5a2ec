"""Writes the report of a trial: as text for a person, and as JSON and JUnit XML for CI."""

import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

import msgspec

from cli.chaos_app.faults import FAULTS
from cli.chaos_app.traffic import Moment
from cli.chaos_app.verdict import INCONCLUSIVE, PASSED, FaultResult, Finding, Outcome, TrialReport
from cli.terminal.tables import Block, Styled, render
from kraft.admin.operations.safe_text import printable

JSON_NAME: Final = "report.json"
JUNIT_NAME: Final = "junit.xml"
_WIDTH: Final = 100
_LABEL_WIDTH: Final = 11
_SUITE: Final = "kraft chaos app"


def report_blocks(report: TrialReport) -> Iterator[Block]:
    """Each finding, or else the verdict with all that was and was not checked."""
    failures = [result for result in report.faults if result.outcome is Outcome.FAILED]
    for result in failures:
        yield ""
        yield from _finding_blocks(result)
    if failures:
        return
    style = "bold green" if report.verdict == PASSED else "bold yellow"
    yield ""
    yield [Styled(f"{report.verdict.upper()}: ", style), report.summary]
    yield ""
    if report.remedy:
        yield from _paragraph("Remedy", report.remedy)
    if report.compared:
        yield from _paragraph("Compared", f"{'; '.join(report.compared)} ({report.guarantee})")
    if fired := [result.fault for result in report.faults if result.outcome is Outcome.SURVIVED]:
        yield from _paragraph("Survived", ", ".join(fired))
    yield from _section("Not fired", _unfired(report.faults))


def _unfired(results: Sequence[FaultResult]) -> list[str]:
    by_reason: dict[str, list[str]] = {}
    for result in results:
        if result.outcome in (Outcome.NOT_FIRED, Outcome.NOT_APPLICABLE):
            by_reason.setdefault(result.details, []).append(result.fault)
    selected = {result.fault for result in results}
    if others := [fault for fault in FAULTS if fault not in selected]:
        by_reason["left out by --fault"] = others
    return [
        line for reason, faults in by_reason.items() for line in _folded(f"{', '.join(faults)}: {reason}")
    ]


def _finding_blocks(result: FaultResult) -> Iterator[Block]:
    finding = result.finding
    assert finding is not None
    yield [Styled(f"{finding.flaw.upper()}: ", "bold red"), finding.summary]
    yield ""
    yield from _paragraph("Fault", f"{result.fault}. {finding.story}")
    yield from _section("Timeline", _timeline(finding.timeline))
    yield from _section("Records", _samples(finding))
    yield from _section("Its log", finding.last_words)
    yield from _paragraph("Cause", finding.cause)
    yield from _paragraph("Remedy", finding.remedy)
    yield from _section("Repeat", [finding.command])


def _timeline(moments: Sequence[Moment]) -> list[str]:
    """Instances have numbers only if there are several."""
    has_several = len({moment.instance for moment in moments}) > 1
    lines = []
    for moment in moments:
        instance = f"#{moment.instance} " if has_several else ""
        outcome = f"  <- {moment.outcome}" if moment.outcome else ""
        lines.append(
            f"{moment.seconds:5.2f} s  {instance}{moment.event:<13}  {moment.details}{outcome}".rstrip()
        )
    return lines


def _samples(finding: Finding) -> list[str]:
    difference = finding.difference
    rest = difference.count - len(difference.samples)
    return [*difference.samples, f"and {rest:,} more"] if rest else list(difference.samples)


def _folded(text: str) -> list[str]:
    return textwrap.wrap(text, _WIDTH - _LABEL_WIDTH, break_long_words=False, break_on_hyphens=False)


def _paragraph(label: str, text: str) -> Iterator[Block]:
    return _section(label, _folded(text))


def _section(label: str, lines: Sequence[str]) -> Iterator[Block]:
    for number, line in enumerate(lines):
        yield [Styled(f"{'' if number else label:<{_LABEL_WIDTH}}", "bold"), line]


def write_files(report: TrialReport, directory: Path) -> None:
    """Write the JSON and the JUnit XML. Raises OSError."""
    (directory / JSON_NAME).write_bytes(msgspec.json.format(msgspec.json.encode(report)) + b"\n")
    tree = ElementTree.ElementTree(junit_suite(report))
    ElementTree.indent(tree)
    tree.write(directory / JUNIT_NAME, encoding="utf-8", xml_declaration=True)


def junit_suite(report: TrialReport) -> ElementTree.Element:
    """A test case for each fault. An inconclusive trial has a further case, with an error."""
    suite = ElementTree.Element("testsuite", name=_SUITE, time=str(report.seconds))
    for result in report.faults:
        case = ElementTree.SubElement(
            suite, "testcase", classname=_SUITE, name=result.fault, time=str(result.seconds)
        )
        if result.finding is not None:
            kind = "failure" if result.outcome is Outcome.FAILED else "error"
            problem = ElementTree.SubElement(
                case, kind, type=result.finding.flaw, message=printable(result.details)
            )
            problem.text = render(_finding_blocks(result), styled=False)
        elif result.outcome is not Outcome.SURVIVED:
            ElementTree.SubElement(case, "skipped", message=result.details or result.outcome)
    if report.verdict == INCONCLUSIVE:
        case = ElementTree.SubElement(suite, "testcase", classname=_SUITE, name="verdict")
        problem = ElementTree.SubElement(case, "error", type=INCONCLUSIVE, message=printable(report.summary))
        problem.text = printable(report.remedy)
    for attribute, tag in {
        "tests": "testcase",
        "failures": "failure",
        "errors": "error",
        "skipped": "skipped",
    }.items():
        suite.set(attribute, str(len(suite.findall(f".//{tag}"))))
    return suite
