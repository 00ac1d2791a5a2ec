"""The decorator `simulated`. The server is loaded in a forked process, so the test's process stays clean."""

from __future__ import annotations

import functools
import inspect
import json
import os
from collections.abc import Awaitable, Callable, Collection, Mapping

from kraft.testing.virtual.forks import Finish, ForkedCall
from kraft.testing.virtual.server_imports import redirect_server_imports
from kraft.testing.virtual.simulation import (
    ALL_FAULTS,
    FaultKind,
    Simulation,
    SimulationError,
    SimulationOptions,
)

SEED_VARIABLE = "SIMULATION_SEED"
HISTORIES_VARIABLE = "SIMULATION_HISTORIES"
PARAMETER = "sim"


def simulated(
    *,
    histories: int = 200,
    seed: int | None = None,
    faults: Collection[FaultKind] = ALL_FAULTS,
    duration: float = 5.0,
    timeout: float = 300.0,
    brokers: int = 3,
    controllers: int = 1,
    config: Mapping[str, object] | None = None,
) -> Callable[[Callable[..., Awaitable[object]]], Callable[..., None]]:
    """Turn an `async def` test into a plain test that runs with a whole cluster in virtual time.

    The test runs once for each of `histories` seeds, or for `seed` alone. `kraft.connect` reaches the
    simulated cluster at any address. A parameter named `sim` receives the `Simulation`.

    The `faults` begin with the first record or service, and last for `duration` seconds. A history fails
    after `timeout` seconds. Both times are virtual. `config` has settings for all nodes.

    The test raises `SimulationError` for the lowest seed that fails. The environment variables
    `SIMULATION_SEED` and `SIMULATION_HISTORIES` override `seed` and `histories`.
    """
    settings = {key: str(value) for key, value in (config or {}).items()}
    options = SimulationOptions(frozenset(faults), duration, timeout, brokers, controllers, settings)

    def decorate(test: Callable[..., Awaitable[object]]) -> Callable[..., None]:
        if not inspect.iscoroutinefunction(test):
            raise TypeError(f"{test!r} cannot be simulated: define the test with `async def`")
        inner = inspect.signature(test)
        outer = inner.replace(
            parameters=[each for each in inner.parameters.values() if each.name != PARAMETER]
        )

        @functools.wraps(test)
        def run(*args: object, **kwargs: object) -> None:
            __tracebackhide__ = True
            given = outer.bind(*args, **kwargs).arguments

            def main(sim: Simulation) -> Awaitable[object]:
                bound = inner.bind_partial()
                bound.arguments.update(given, **{PARAMETER: sim})
                return test(*bound.args, **bound.kwargs)

            search = functools.partial(_search, main, options, _seeds(histories, seed))
            match json.loads(ForkedCall(search).result()):
                case {"refused": reason}:
                    raise ValueError(reason)
                case {"seed": failed, "report": report}:
                    replay = (
                        f"Replay this history with {SEED_VARIABLE}={failed}, or simulated(seed={failed})."
                    )
                    raise SimulationError(f"seed {failed}: {report}\n\n{replay}", failed)

        vars(run)["__signature__"] = outer  # pytest must not look for a fixture named `sim`
        return run

    return decorate


def _seeds(histories: int, seed: int | None) -> range:
    if os.environ.get(SEED_VARIABLE):
        seed = _number(SEED_VARIABLE)
    if seed is not None:
        return range(seed, seed + 1)
    if os.environ.get(HISTORIES_VARIABLE):
        histories = _number(HISTORIES_VARIABLE)
    if histories < 1:
        raise ValueError(f"histories must be at least 1, not {histories}")
    return range(1, histories + 1)


def _number(variable: str) -> int:
    text = os.environ[variable].strip()
    if not text.isdecimal():
        raise ValueError(f"{variable} must be a whole number, not {text!r}")
    return int(text)


def _search(
    main: Callable[[Simulation], Awaitable[object]], options: SimulationOptions, seeds: range, finish: Finish
) -> None:
    redirect_server_imports()
    from chaos.applications.search import config_problem, first_failure

    if (problem := config_problem(options.config)) is not None:
        finish(json.dumps({"refused": problem}).encode())
    failure = first_failure(main, options, seeds)
    finish(json.dumps(None if failure is None else failure._asdict()).encode())
