"""`kraft chaos search`: new seeds of all simulations, for a given time."""

import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from typing import Annotated

import typer

from chaos.harness.options import OptionError, parse_duration, parse_seed
from chaos.simulation.layers import LAYERS
from chaos.simulation.seed_search import search_seeds
from chaos.simulation_command import Jobs, check_layer
from kraft.process.complaints import MISUSE, complain

PROGRESS_SECONDS = 60
INTERRUPTED = 130


def search(
    duration: Annotated[
        str, typer.Option("--for", help="How long to search, such as 90s, 30m or 1h")
    ] = "10m",
    layer: Annotated[
        str, typer.Option(help=f"Comma-separated simulations; by default all: {', '.join(LAYERS)}")
    ] = "",
    jobs: Jobs = 1,
    seed: Annotated[str | None, typer.Option(help="The first seed (default: random)")] = None,
) -> None:
    """Run new seeds of all simulations for a given time; exit status 1 if a history fails."""
    layers = list(dict.fromkeys(name.strip() for name in layer.split(","))) if layer else list(LAYERS)
    for name in layers:
        check_layer(name)
    try:
        seconds = parse_duration(duration)
        first_seed = parse_seed(seed)
    except OptionError as error:
        raise typer.Exit(complain(str(error), MISUSE)) from None

    typer.echo(f"Searching for {duration}, from seed {first_seed}")
    histories = Counter[str]()
    failures = Counter[str]()
    began = time.monotonic()
    reported = began
    status = 0
    try:
        with closing(search_seeds(layers, first_seed, seconds, jobs)) as outcomes:
            for outcome in outcomes:
                histories[outcome.layer] += 1
                if outcome.problem is not None:
                    failures[outcome.layer] += 1
                    typer.echo(f"{outcome.layer} seed {outcome.seed} FAILED: {outcome.problem}")
                    typer.echo(f"  replay: kraft chaos sim --layer {outcome.layer} --seed {outcome.seed}")
                if time.monotonic() - reported >= PROGRESS_SECONDS:
                    reported = time.monotonic()
                    typer.echo(f"{reported - began:.0f} s: {histories.total()} histories so far")
    except KeyboardInterrupt:
        status = INTERRUPTED
    _print_summary(layers, histories, failures, time.monotonic() - began)
    raise typer.Exit(1 if failures else status)


def _print_summary(
    layers: Sequence[str], histories: Counter[str], failures: Counter[str], seconds: float
) -> None:
    typer.echo(f"{'layer':<12}{'histories':>10}{'failed':>8}")
    for layer in layers:
        typer.echo(f"{layer:<12}{histories[layer]:>10}{failures[layer]:>8}")
    typer.echo(f"{histories.total()} histories, {failures.total()} failed, {seconds:.0f} s")
    if unreached := [layer for layer in layers if not histories[layer]]:
        typer.echo(f"The search ended before it had run a history of: {', '.join(unreached)}")
