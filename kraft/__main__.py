"""Locates the server packages, then runs the command line. A node uses a lightweight parser.

In a checkout, `cli`, `metadata`, `logstore`, `replication`, `coordinator` and `chaos` are siblings of
`kraft`. In a wheel those names could collide with other distributions, so the packages ship inside
`kraft/_bundled`. Each command puts that folder first on its path. Importing `kraft` does not.
"""

import gc
import os
import sys
from pathlib import Path

from kraft.system import CAN_FORK
from kraft.system.signals import exit_on_sigterm_as_pid_1, exit_on_stop_signals
from kraft.system.terminals import set_up_streams

COLLECT_AFTER = 100_000
"""New containers between a short-lived command's garbage collections. Large responses have no cycles."""


def find_server() -> None:
    """Put `kraft/_bundled` first on `sys.path` where that folder exists."""
    server = Path(__file__).parent / "_bundled"
    if server.is_dir():
        sys.path.insert(0, str(server))


def main() -> None:
    """The console scripts `kraft-node` and `kraft`, and `python -m kraft`."""
    if sys.argv[1:2] in (["run"], ["dev"]):
        exit_on_stop_signals(is_failure="--" in sys.argv)  # the command of `dev` has not run
    else:
        exit_on_sigterm_as_pid_1()
    if sys.argv[1:2] == ["dev"] or sys.argv[1:3] == ["chaos", "app"]:
        from kraft.launch.forking import start_ahead

        start_ahead(syncs=any(word.startswith("--data-dir") for word in sys.argv))
    find_server()
    set_up_streams()
    if sys.argv[1:2] == ["run"]:
        from cli.plain_arguments import read_arguments

        options = read_arguments(sys.argv[2:])
        if options is not None:
            from cli.run import run_node

            sys.exit(run_node(options))
    match sys.argv[1:]:
        case ["configs", "check" | "show" as command, file] if not file.startswith("-"):
            from cli.configs import ConfigsOptions, check, show

            sys.exit((check if command == "check" else show)(ConfigsOptions(file, os.environ)))
    if sys.argv[1:2] not in (["run"], ["dev"], ["chaos"], ["top"], ["console"]):
        gc.set_threshold(COLLECT_AFTER)
    from cli.app import app
    from kraft.process.complaints import complain
    from kraft.process.usage import invoke

    program = "kraft-node" if sys.argv[0].endswith("kraft-node") else "kraft"

    # Added here, because the layers `cli` and `chaos` do not import each other.
    @app.command(
        add_help_option=False, context_settings={"allow_extra_args": True, "ignore_unknown_options": True}
    )
    def chaos() -> int:
        """Inject faults into your own program or into a cluster, and check that no record is lost."""
        if not CAN_FORK:
            return complain("kraft chaos does not run on Windows", advice="Use Linux, for example in WSL.")
        from cli.chaos_group import add_commands, chaos_group

        group = chaos_group()
        if sys.argv[2:3] != ["app"]:  # the import of all simulations takes a second
            from chaos.__main__ import app as own_commands

            add_commands(group, own_commands)
        return invoke(group, f"{program} chaos", sys.argv[2:])

    sys.exit(invoke(app, program, sys.argv[1:]))


if __name__ == "__main__":
    main()
