"""The command line: `kraft-node` and `kraft` are this one Typer app.

Commands import their modules on use, so that `--help` and a node's start stay quick.
"""

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from cli.frame.changes import ChangeMode, DryRun, Execute, ExecuteAfterPreview, Yes
from cli.frame.help import HelpedCommand, WrappingCommand
from cli.frame.root import RootGroup
from cli.takeover.commands import takeover_commands
from cli.terminal.streams import current_terminal
from kraft.version import __version__

app = typer.Typer(
    name="kraft-node",
    cls=RootGroup,
    epilog="kraft-node dev --brokers 3\nkraft topics list\nkraft topics create --help",
    context_settings={"help_option_names": ["--help", "-h"]},
    pretty_exceptions_enable=False,
)


def _show_version(asked: bool) -> None:
    if asked:
        from kafkawire.kernels import IS_COMPILED

        terminal = current_terminal()
        terminal.show([__version__])
        # Scripts read the version from stdout, so this line goes to stderr.
        remedy = "Install a C compiler and Python's header files, and then reinstall kraft-node."
        terminal.note("Record kernels: " + ("compiled." if IS_COMPILED else f"not compiled. {remedy}"))
        raise typer.Exit


@app.callback()
def about(
    _version: Annotated[
        bool,
        typer.Option("--version", is_eager=True, callback=_show_version, help="Show the version and exit."),
    ] = False,
) -> None:
    """A Kafka-compatible cluster in Python, and the tools to administer any Kafka cluster."""


class LogStyle(StrEnum):
    """The values of `--log-format`."""

    HUMAN = "human"
    JSON = "json"


# Options of `run`.
_Init = Annotated[
    bool, typer.Option("--init", help="Create a new cluster, and write join-token to the data directory")
]
_Join = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Join the cluster of this token (or set KRAFT_JOIN to its text)"),
]
_Secure = Annotated[
    bool, typer.Option("--secure", help="With --init: enable TLS and ACLs, and create the user admin")
]
_Host = Annotated[
    str | None,
    typer.Option(
        help="With --init or --join: the name or address to advertise (default: a local IP address)"
    ),
]
_Port = Annotated[
    int | None,
    typer.Option(
        help="With --init or --join: the port for clients; the next port is for other nodes (default: 9092)"
    ),
]
_Processes = Annotated[
    str,
    typer.Option(
        metavar="N",
        help="Broker processes, or auto for one per core; each additional process adds 10 to the ports",
    ),
]
_Restore = Annotated[str | None, typer.Option(metavar="URL", help="Restore a new cluster from this backup")]
_At = Annotated[
    str | None,
    typer.Option(metavar="POINT", help="With --restore: a time like '2h ago', or a number (default: newest)"),
]
_TakeOver = Annotated[
    bool,
    typer.Option("--take-over", help="Start on the data of a stopped Apache Kafka, and keep the way back"),
]
_Assignments = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="KEY=VALUE", help="Any setting; can be repeated"),
]
_LogDirs = Annotated[
    str | None,
    typer.Option(
        help="Data directories, comma-separated "
        "(default: ~/.local/state/kraft-node/data with --init or --join, else /tmp/kafka-logs)"
    ),
]
_Listeners = Annotated[
    str | None,
    typer.Option(help="Listeners for clients: NAME://host:port,… (default: PLAINTEXT://:9092)"),
]
_NodeListener = Annotated[
    str | None,
    typer.Option(
        help="Listener for other nodes: host:port "
        "(default: the hosts of the listeners, or all interfaces; the port in the voters, or 9093)"
    ),
]
_Role = Annotated[str | None, typer.Option(help="broker, controller, or both (default: broker,controller)")]
_NodeId = Annotated[int | None, typer.Option(help="This node's id, unique in the cluster (node.id)")]


@app.command(cls=HelpedCommand, epilog="kraft run --node-id 1 --log-dirs data")
def run(
    init: _Init = False,
    join: _Join = None,
    secure: _Secure = False,
    host: _Host = None,
    port: _Port = None,
    processes: _Processes = "1",
    restore: _Restore = None,
    at: _At = None,
    take_over: _TakeOver = False,
    role: _Role = None,
    config: Annotated[
        Path | None, typer.Option(help="A configuration file: server.properties, or TOML as *.toml")
    ] = None,
    node_id: _NodeId = None,
    listeners: _Listeners = None,
    advertised_listeners: Annotated[
        str | None, typer.Option(help="Addresses advertised to clients: NAME://host:port,…")
    ] = None,
    controller_quorum_voters: Annotated[
        str | None, typer.Option(help="All controllers: id@host:port,… of their node listeners")
    ] = None,
    node_listener: _NodeListener = None,
    log_dirs: _LogDirs = None,
    set_: _Assignments = None,
    log_format: Annotated[LogStyle, typer.Option(help="Format of the log on stderr")] = LogStyle.HUMAN,
    ready_fd: Annotated[int | None, typer.Option(hidden=True)] = None,
    parent_pid: Annotated[int | None, typer.Option(hidden=True)] = None,
) -> None:
    """Run one node until Ctrl-C, SIGTERM or SIGHUP.

    Flags override the environment (KRAFT_NODE_ID=1 is node.id=1), which overrides the file.
    """
    from cli.run import KEYS, RunOptions, run_node
    from kraft.server.config.start import StartFlags

    given = {
        "--role": role,
        "--node-id": None if node_id is None else str(node_id),
        "--listeners": listeners,
        "--advertised-listeners": advertised_listeners,
        "--controller-quorum-voters": controller_quorum_voters,
        "--node-listener": node_listener,
        "--log-dirs": log_dirs,
        "--restore": restore,
        "--at": at,
        "--take-over": "true" if take_over else None,
    }
    flags = {key: (flag, given[flag]) for flag, key in KEYS.items()}
    start = StartFlags(init, join, secure, host, port)
    options = RunOptions(
        config=config,
        flags=flags,
        assignments=tuple(set_ or ()),
        log_format=log_format.value,
        ready_fd=ready_fd,
        parent_pid=parent_pid,
        start=start,
        processes=processes,
    )
    raise typer.Exit(run_node(options))


@app.command(
    "format",
    cls=HelpedCommand,
    epilog="kraft format --node-id 1 --log-dirs data -S 'SCRAM-SHA-512=[name=admin,password=s3cret]'",
)
def format_directories(
    config: Annotated[
        Path | None, typer.Option("--config", "-c", help="The node's configuration file, as for run")
    ] = None,
    cluster_id: Annotated[
        str | None,
        typer.Option("--cluster-id", "-t", help="The cluster's id (default: derived from its secret)"),
    ] = None,
    add_scram: Annotated[
        list[str] | None,
        typer.Option(
            "--add-scram", "-S", metavar="USER", help="A user: MECHANISM=[name=…,password=…]; can be repeated"
        ),
    ] = None,
    add_scram_file: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="A file with one such user per line; - is stdin. Keeps passwords out of `ps`"
        ),
    ] = None,
    ignore_formatted: Annotated[
        bool, typer.Option("--ignore-formatted", "-g", help="Skip formatted directories instead of failing")
    ] = False,
    node_id: Annotated[int | None, typer.Option(help="This node's id (node.id)")] = None,
    log_dirs: Annotated[str | None, typer.Option(help="Data directories, comma-separated")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="KEY=VALUE", help="Any setting; can be repeated"),
    ] = None,
    dry_run: DryRun = False,
    execute: Execute = False,
    yes: Yes = False,
) -> None:
    """Format a node's directories, and add the cluster's initial SCRAM users.

    Give all controllers the same users. Without users, run formats the directories automatically.
    """
    from cli.format import FormatOptions, run_format
    from cli.run import RunOptions

    flags = {
        "cluster.id": ("--cluster-id", cluster_id),
        "node.id": ("--node-id", None if node_id is None else str(node_id)),
        "log.dirs": ("--log-dirs", log_dirs),
    }
    node = RunOptions(config, flags, tuple(set_ or ()), LogStyle.HUMAN.value, None, None)
    options = FormatOptions(node, tuple(add_scram or ()), add_scram_file, ignore_formatted)
    raise typer.Exit(run_format(options, ChangeMode(False, dry_run, execute, yes).checked()))


@app.command(
    cls=HelpedCommand, epilog="kraft recover --log-dirs data\nkraft recover --log-dirs data --execute"
)
def recover(
    config: Annotated[
        Path | None, typer.Option("--config", "-c", help="The node's configuration file, as for run")
    ] = None,
    log_dirs: Annotated[str | None, typer.Option(help="Data directories, comma-separated")] = None,
    set_: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="KEY=VALUE", help="Any setting; can be repeated"),
    ] = None,
    dry_run: DryRun = False,
    execute: ExecuteAfterPreview = False,
    yes: Yes = False,
) -> None:
    """Make a stopped controller the only voter, after the quorum has permanently lost its majority.

    Metadata that existed only on the lost voters is lost. Stop all nodes first.
    """
    from cli.recover import run_recover
    from cli.run import RunOptions

    flags = {"log.dirs": ("--log-dirs", log_dirs)}
    node = RunOptions(config, flags, tuple(set_ or ()), LogStyle.HUMAN.value, None, None)
    raise typer.Exit(run_recover(node, ChangeMode(True, dry_run, execute, yes).checked()))


app.add_typer(takeover_commands)


@app.command(cls=WrappingCommand, epilog="kraft dev --brokers 3\nkraft dev --port 0 -- kraft topics list")
def dev(
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="COMMAND", help="A program to run, with the cluster in its environment"),
    ] = None,
    apply: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="FILE", help="Topics, schemas and users to create, as for `kraft apply`; can be repeated"
        ),
    ] = None,
    compose: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="FILE", help="Start the Kafka services of a Compose file, without Docker; can be repeated"
        ),
    ] = None,
    profile: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="A profile of the Compose file; can be repeated")
    ] = None,
    service: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME", help="Only this Compose service, and those it depends on; can be repeated"
        ),
    ] = None,
    env_file: Annotated[
        list[Path] | None,
        typer.Option(metavar="FILE", help="Variables for the Compose file, instead of .env; can be repeated"),
    ] = None,
    controllers: Annotated[int, typer.Option(help="Number of controllers")] = 1,
    brokers: Annotated[int, typer.Option(help="Number of brokers")] = 1,
    data_dir: Annotated[
        Path | None, typer.Option(help="Keep data and logs here (default: a temporary directory)")
    ] = None,
    port: Annotated[
        int,
        typer.Option(
            help="Port of the first broker; the other brokers use the following ports; 0 picks free ports"
        ),
    ] = 9092,
    set_: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="KEY=VALUE",
            help="A setting for all nodes, or with BROKER: before it for one broker; can be repeated",
        ),
    ] = None,
    secure: Annotated[
        bool,
        typer.Option(
            "--secure",
            help="TLS, ACLs and the users admin, writer and reader; also writes client configuration files",
        ),
    ] = False,
    registry_port: Annotated[
        int | None, typer.Option(help="Port of the schema registry, usually 8081; 0 picks a free port")
    ] = None,
    rest_port: Annotated[
        int | None, typer.Option(help="Open the HTTP API on this port, usually 8082; 0 picks a free port")
    ] = None,
    container_host: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Also listen on all interfaces, for containers that reach this machine as NAME",
        ),
    ] = None,
    take_over: _TakeOver = False,
    kafka_timings: Annotated[
        bool,
        typer.Option(
            "--kafka-timings", help="Kafka's own intervals, waits and errors of a first use; slower"
        ),
    ] = False,
) -> None:
    """Run a whole cluster on this machine, until Ctrl-C or for one command.

    Each node is a process. One controller and one broker make a single node with both roles.

    A COMMAND finds the brokers in KRAFT_BOOTSTRAP, KAFKA_BOOTSTRAP_SERVERS and KAFKA_BROKERS. When it ends,
    the cluster stops, and dev exits with the command's status.
    """
    from cli.dev import DevOptions, run_dev

    options = DevOptions(
        controllers=controllers,
        brokers=brokers,
        data_dir=data_dir,
        port=port,
        assignments=tuple(set_ or ()),
        secure=secure,
        registry_port=registry_port,
        rest_port=rest_port,
        container_host=container_host,
        files=tuple(apply or ()),
        command=tuple(command or ()),
        take_over=take_over,
        compose=tuple(compose or ()),
        profiles=tuple(profile or ()),
        services=tuple(service or ()),
        env_files=tuple(env_file or ()),
        kafka_timings=kafka_timings,
    )
    raise typer.Exit(run_dev(options))
