"""The decorator `simulated`. The server is loaded in other processes, so the test's process stays clean."""

import functools
import inspect
import json
import os
import sys
import warnings
from annotationlib import Format
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import NoReturn, TypedDict
from unittest import SkipTest

from kraft.sdk.flows.durations import Duration
from kraft.sdk.settings.from_text import options_from_text
from kraft.system import CAN_FORK, START_METHOD
from kraft.system.parent_exit import die_with_parent
from kraft.testing.virtual.forks import Finish, ForkedCall
from kraft.testing.virtual.reruns import REQUEST, HistoryRequest, Outcome, UnrepeatableScriptError, rerun_of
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
START_VARIABLE = "SIMULATION_START_METHOD"
PARAMETER = "sim"
_NO_RERUN = (
    "{} runs in a forked process, where the system libraries of macOS can crash, because no test runner or "
    "script can be started again for it. Run it with pytest or unittest, or from a script that defines "
    f"it and can run twice. {START_VARIABLE}=fork turns this warning off."
)

_Main = Callable[[Simulation], Awaitable[object]]


class SimulationKeywords(TypedDict):
    """The arguments of `simulated`. Their types decide how text is read."""

    histories: int
    seed: int | None
    faults: Collection[FaultKind]
    duration: Duration
    timeout: Duration
    brokers: int
    controllers: int
    config: Mapping[str, object] | None


def simulated(
    *,
    histories: int = 200,
    seed: int | None = None,
    faults: Collection[FaultKind] = ALL_FAULTS,
    duration: Duration = 5.0,
    timeout: Duration = 300.0,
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
    given = SimulationKeywords(
        histories=histories,
        seed=seed,
        faults=faults,
        duration=duration,
        timeout=timeout,
        brokers=brokers,
        controllers=controllers,
        config=config,
    )
    if any(isinstance(value, str) for value in given.values()):
        return simulated(**options_from_text(given, SimulationKeywords, ValueError))
    settings = {key: str(value) for key, value in (config or {}).items()}
    options = SimulationOptions(
        frozenset(faults),
        _seconds(duration),
        _seconds(timeout),
        brokers,
        controllers,
        settings,
    )
    return _decorator(options, histories, seed)


def _decorator(
    options: SimulationOptions, histories: int, seed: int | None
) -> Callable[[Callable[..., Awaitable[object]]], Callable[..., None]]:
    def decorate(test: Callable[..., Awaitable[object]]) -> Callable[..., None]:
        if not inspect.iscoroutinefunction(test):
            raise TypeError(f"{test!r} cannot be simulated: define the test with `async def`")
        inner = inspect.signature(test, annotation_format=Format.STRING)
        outer = inner.replace(
            parameters=[parameter for parameter in inner.parameters.values() if parameter.name != PARAMETER]
        )

        @functools.wraps(test)
        def run(*args: object, **kwargs: object) -> None:
            __tracebackhide__ = True
            if not CAN_FORK:
                raise SkipTest("simulated() does not run on Windows. Use Linux, for example in WSL.")
            given = outer.bind(*args, **kwargs).arguments

            def main(sim: Simulation) -> Awaitable[object]:
                bound = inner.bind_partial()
                bound.arguments.update(given, **{PARAMETER: sim})
                return test(*bound.args, **bound.kwargs)

            name = getattr(test, "__qualname__", "")
            match _outcome(test.__module__, name, args, main, options, _seeds(histories, seed)):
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


def _seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else float(duration)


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


def _outcome(
    module: str, name: str, arguments: Sequence[object], main: _Main, options: SimulationOptions, seeds: range
) -> Outcome:
    """Run the histories of the function `name`, in forks or in new interpreters."""
    if REQUEST is not None:
        if earlier := REQUEST.earlier.get(name):
            return earlier.pop(0)
        return _serve(REQUEST, main, options) if name == REQUEST.name else None
    method = os.environ.get(START_VARIABLE) or START_METHOD
    if method not in ("fork", "spawn"):
        raise ValueError(f"{START_VARIABLE} must be fork or spawn, not {method!r}")
    if method == "spawn":
        if (rerun := rerun_of(module, arguments)) is not None:
            with suppress(UnrepeatableScriptError):
                return rerun.search(name, seeds)
        warnings.warn(_NO_RERUN.format(name), RuntimeWarning, stacklevel=3)
    outcome: Outcome = json.loads(ForkedCall(functools.partial(_search, main, options, seeds)).result())
    return outcome


def _serve(request: HistoryRequest, main: _Main, options: SimulationOptions) -> NoReturn:
    """Run the requested history in this process. The runner then tears the fixtures down."""
    if not os.path.exists(request.result_path):  # else the test has caught the exception below
        request.note_arrival()
        die_with_parent(request.parent)
        redirect_server_imports()
        from chaos.applications.search import config_problem, run_in_this_process

        def store(report: str | None) -> None:
            request.store(None if report is None else {"seed": request.seed, "report": report})

        if (problem := config_problem(options.config)) is not None:
            request.store({"refused": problem})
        else:
            run_in_this_process(main, options, request.seed, store, alone=request.is_alone)
    if request.is_script:  # its own cleanup could remove what the original script still uses
        sys.stdout.flush()
        os._exit(0)
    raise SkipTest(f"this process has run seed {request.seed} for another process")


def _search(main: _Main, options: SimulationOptions, seeds: range, finish: Finish) -> None:
    redirect_server_imports()
    from chaos.applications.search import config_problem, first_failure

    if (problem := config_problem(options.config)) is not None:
        finish(json.dumps({"refused": problem}).encode())
    failure = first_failure(main, options, seeds)
    finish(json.dumps(None if failure is None else failure._asdict()).encode())
