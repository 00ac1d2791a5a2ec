"""`kraft chaos`: the demo, simulations, trials of real processes, and the judge of histories."""

import asyncio
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.check_command import check_history
from chaos.demo.demo import run_demo
from chaos.demo.workload import file_lines, standard_library
from chaos.harness.command import run_trial
from chaos.search_command import search
from chaos.simulation_command import mutants, sim
from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.launch.children import StartError
from kraft.process.complaints import complain
from kraft.process.usage import invoke

app = typer.Typer(no_args_is_help=True, pretty_exceptions_enable=False)


@app.callback()
def chaos() -> None:
    """Inject faults into simulated or real clusters, and check that no record is lost."""


@app.command(epilog="kraft chaos demo")
def demo(
    input_: Annotated[
        Path | None, typer.Option("--input", help="A text file instead of the standard library's sources")
    ] = None,
    data_dir: Annotated[
        Path | None, typer.Option(help="Keep data and logs here (default: a temporary directory)")
    ] = None,
) -> None:
    """Stream every line of a text through six processes, kill a leader and the active controller, compare."""
    console = Console(emoji=False, markup=False)
    directory = (data_dir or Path(tempfile.mkdtemp(prefix="kraft-demo-"))).absolute()
    try:
        lines = list(standard_library() if input_ is None else file_lines(input_))
        if not lines:
            raise typer.BadParameter("the file is empty", param_hint="--input")
        status = asyncio.run(run_demo(lines, directory, console))
    except (StartError, KafkaError, *CONNECTION_FAILURES) as error:
        status = complain(str(error))
    finally:
        if data_dir is None:
            shutil.rmtree(directory, ignore_errors=True)
    raise typer.Exit(status)


app.command("check", epilog="kraft chaos check report/evidence/history.jsonl")(check_history)
app.command("run", epilog="kraft chaos run --nemesis kill,pause --for 2m --out report")(run_trial)
app.command("sim", epilog="kraft chaos sim --histories 100 --jobs 2")(sim)
app.command("search", epilog="kraft chaos search --for 5m")(search)
app.command("mutants", epilog="kraft chaos mutants --only replication")(mutants)


if __name__ == "__main__":
    sys.exit(invoke(app, "python -m chaos", sys.argv[1:]))
