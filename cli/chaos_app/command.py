"""The flags of `kraft chaos app`."""

import sys
from pathlib import Path
from typing import Annotated, Final

import typer

from cli.chaos_app.faults import FAULTS
from cli.chaos_app.options import Compared, ComparisonOptions, Guarantee, InputOptions, TrialOptions
from cli.commands.records.input_records import InputFormat
from cli.dev.options import DEFAULT_PORT
from kraft.admin.operations.errors import OperationError, invalid, suggestion
from kraft.admin.operations.units import parse_duration_ms
from kraft.process.complaints import MISUSE, complain

EXAMPLES: Final = (
    "kraft chaos app --input orders=orders.jsonl --output invoices -- python billing.py",
    "kraft chaos app --input orders=orders.csv --check ./rows.sh --reset ./truncate.sh -- java -jar sink.jar",
)
_INPUT: Final = "Input"
_RESULT: Final = "Result"
_CLUSTER: Final = "Cluster"

_Command = Annotated[
    list[str] | None,
    typer.Argument(metavar="COMMAND", help="The program, with the cluster in its environment"),
]
_Inputs = Annotated[
    list[str] | None,
    typer.Option(
        "--input",
        metavar="TOPIC=FILE",
        help="A topic that the program reads, and a file as for `kraft produce`; can be repeated",
        rich_help_panel=_INPUT,
    ),
]
_InputForm = Annotated[
    InputFormat,
    typer.Option(
        "--input-format",
        metavar="FORMAT",
        help="lines, json, records, csv, array or whole",
        rich_help_panel=_INPUT,
    ),
]
_KeyField = Annotated[
    str | None,
    typer.Option(
        metavar="PATH", help="Take the key from this JSON field or CSV column", rich_help_panel=_INPUT
    ),
]
_ValueFormat = Annotated[
    str | None,
    typer.Option(
        "--format",
        metavar="FORMAT",
        help="A format of `kraft produce`, such as a schema file (default: the schema of --apply)",
        rich_help_panel=_INPUT,
    ),
]
_KeyFormat = Annotated[
    str | None, typer.Option(metavar="FORMAT", help="The same for keys", rich_help_panel=_INPUT)
]
_Outputs = Annotated[
    list[str] | None,
    typer.Option(
        "--output",
        metavar="TOPIC",
        help="A topic that the program writes; can be repeated",
        rich_help_panel=_RESULT,
    ),
]
_DeadLetters = Annotated[
    list[str] | None,
    typer.Option(
        metavar="TOPIC",
        help="A dead letter topic, whose records are not lost; can be repeated",
        rich_help_panel=_RESULT,
    ),
]
_Check = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND",
        help="A shell command that prints the program's results from a database, one a line",
        rich_help_panel=_RESULT,
    ),
]
_Reset = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND",
        help="A shell command that deletes the program's results and state before each run",
        rich_help_panel=_RESULT,
    ),
]
_Guarantee = Annotated[
    Guarantee,
    typer.Option(
        metavar="NAME", help="at-least-once allows repeats; exactly-once does not", rich_help_panel=_RESULT
    ),
]
_Compare = Annotated[
    Compared | None,
    typer.Option(
        help="All records, or each key's last value (default: all, if the clean runs agree on them)",
        rich_help_panel=_RESULT,
    ),
]
_Ignore = Annotated[
    list[str] | None,
    typer.Option(
        metavar="FIELD",
        help="A field that may differ, such as meta.time, or @key; can be repeated",
        rich_help_panel=_RESULT,
    ),
]
_Unordered = Annotated[
    bool, typer.Option("--unordered", help="Allow a key's records in any order", rich_help_panel=_RESULT)
]
_Faults = Annotated[
    str | None,
    typer.Option("--fault", metavar="NAMES", help=f"Only these faults, comma-separated: {', '.join(FAULTS)}"),
]
_KeepGoing = Annotated[bool, typer.Option("--keep-going", help="Try the other faults after a finding")]
_Timeout = Annotated[str, typer.Option(metavar="DURATION", help="The time limit of each run")]
_Out = Annotated[
    Path | None,
    typer.Option(metavar="DIRECTORY", help="Write report.json, junit.xml and the program's logs here"),
]
_Partitions = Annotated[
    int, typer.Option(min=1, max=100, help="Partitions of each topic", rich_help_panel=_CLUSTER)
]
_Apply = Annotated[
    list[Path] | None,
    typer.Option(
        metavar="FILE",
        help="Topics and schemas to create, as for `kraft apply`; can be repeated",
        rich_help_panel=_CLUSTER,
    ),
]
_Port = Annotated[
    int,
    typer.Option(
        min=0,
        max=65535,
        help="The port for a program with a fixed address; 0 opens none",
        rich_help_panel=_CLUSTER,
    ),
]
_RegistryPort = Annotated[
    int | None,
    typer.Option(
        help="Port of the schema registry, usually 8081 (default: a free port)", rich_help_panel=_CLUSTER
    ),
]
_Assignments = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="KEY=VALUE",
        help="A setting for all nodes; can be repeated",
        rich_help_panel=_CLUSTER,
    ),
]


def try_program(
    context: typer.Context,
    command: _Command = None,
    inputs: _Inputs = None,
    input_form: _InputForm = InputFormat.AUTO,
    key_field: _KeyField = None,
    value_format: _ValueFormat = None,
    key_format: _KeyFormat = None,
    outputs: _Outputs = None,
    dead_letters: _DeadLetters = None,
    check: _Check = None,
    reset: _Reset = None,
    guarantee: _Guarantee = Guarantee.AT_LEAST_ONCE,
    compare: _Compare = None,
    ignore: _Ignore = None,
    unordered: _Unordered = False,
    faults: _Faults = None,
    keep_going: _KeepGoing = False,
    timeout: _Timeout = "5m",
    out: _Out = None,
    partitions: _Partitions = 3,
    apply: _Apply = None,
    port: _Port = DEFAULT_PORT,
    registry_port: _RegistryPort = None,
    set_: _Assignments = None,
) -> None:
    """Find out whether your own program loses records, in any language.

    The program runs against a temporary cluster: twice without a fault, to learn the right result, and then
    once for each fault. It finds the brokers in KAFKA_BOOTSTRAP_SERVERS, or at localhost:9092.

    The program, --check and --reset act on whatever database you have configured. Use one for tests.

    The exit status is 0 if the program has passed, 1 for a finding, and 3 if the runs are inconclusive.
    """
    from cli.chaos_app.running import run_trial

    try:
        options = TrialOptions(
            command=tuple(command or ()),
            inputs=InputOptions(
                files=_input_files(inputs or []),
                form=input_form,
                key_field=key_field,
                key_format=key_format,
                value_format=value_format,
            ),
            outputs=tuple(dict.fromkeys(outputs or ())),
            check=check,
            reset=reset,
            comparison=ComparisonOptions(
                guarantee=guarantee,
                compared=compare,
                ignored=frozenset(ignore or ()),
                is_unordered=unordered,
                dead_letters=tuple(dict.fromkeys(dead_letters or ())),
            ),
            faults=_fault_names(faults),
            keeps_going=keep_going,
            run_seconds=parse_duration_ms(timeout) / 1000,
            out=out,
            partitions=partitions,
            files=tuple(apply or ()),
            port=port,
            registry_port=registry_port,
            assignments=tuple(set_ or ()),
            words=(context.command_path.split()[0], *sys.argv[1:]),
        )
        _check_completeness(options)
    except OperationError as error:
        raise typer.Exit(complain(str(error), MISUSE)) from None
    raise typer.Exit(run_trial(options))


def _input_files(texts: list[str]) -> dict[str, Path]:
    files: dict[str, Path] = {}
    for text in texts:
        topic, _, file = text.partition("=")
        if not topic or not file:
            raise invalid(f"--input {text}: not of the form TOPIC=FILE", "Write it like orders=orders.jsonl.")
        if topic in files:
            raise invalid(f"--input {text}: {topic} has a file already", "Join the files.")
        if not Path(file).exists():
            raise invalid(f"--input {text}: there is no such file", "Check the path.")
        files[topic] = Path(file)
    return files


def _fault_names(text: str | None) -> tuple[str, ...]:
    if text is None:
        return tuple(FAULTS)
    names = tuple(dict.fromkeys(name.strip() for name in text.split(",")))
    for name in names:
        if name not in FAULTS:
            advice = suggestion(name, FAULTS) or f"Choose from {', '.join(FAULTS)}."
            raise invalid(f"--fault: {name!r} is not a fault", advice)
    return names


def _check_completeness(options: TrialOptions) -> None:
    if not options.command:
        raise invalid("no program is named", "Put its command after --.")
    if not options.inputs.files:
        raise invalid("the program has no input", "Add --input TOPIC=FILE.")
    if not options.outputs and options.check is None:
        raise invalid("the program has no result to compare", "Add --output TOPIC, or --check COMMAND.")
    topics = [*options.inputs.files, *options.outputs, *options.comparison.dead_letters]
    for topic in topics:
        if topics.count(topic) > 1:
            raise invalid(f"{topic} has two roles", "Name it in one of --input, --output and --dead-letters.")
