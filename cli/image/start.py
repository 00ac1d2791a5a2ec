"""Runs the node of a container that has no command line of `kraft-node`."""

import os
import signal
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from cli.configs import report_mistakes
from cli.image import bitnami, java
from cli.image.announcement import announcing
from cli.image.container import ContainerNode, StartRequest, read_container
from cli.image.first_topics import parse_topics
from cli.image.ignored_variables import ignored_variables
from cli.image.membership import single_by_default
from cli.image.published_port import with_published_port
from cli.image.start_scripts import start_environment
from cli.run import node_config, run_configured
from kraft.process.complaints import FAILURE, complain
from kraft.server.config import ConfigError, NodeConfig
from kraft.server.config.start import identity_exists
from kraft.server.data_directories import FormatError


def run_start_script(arguments: Sequence[str], *, keeps_cluster_id: bool) -> int:
    """Run the node as a start script of Kafka's images does; returns the exit status of the process."""
    try:
        environment = start_environment(arguments, os.environ)
    except ConfigError as error:
        return report_mistakes(error)
    os.environ.clear()
    os.environ.update(environment)
    return run_container(StartRequest(keeps_cluster_id=keeps_cluster_id))


def run_container(request: StartRequest) -> int:
    """Run the node; returns the exit status of the process."""
    has_failed = threading.Event()

    def stop(error: ConfigError) -> None:
        has_failed.set()
        complain(str(error))
        os.kill(os.getpid(), signal.SIGTERM)

    try:
        with ExitStack() as at_end:
            status = run_configured(lambda: _configure(request, os.environ, stop, at_end))
    except SystemExit:  # the signal has come before the node handles signals
        if not has_failed.is_set():
            raise
    return FAILURE if has_failed.is_set() else status


def _configure(
    request: StartRequest,
    environment: Mapping[str, str],
    stop: Callable[[ConfigError], None],
    at_end: ExitStack,
) -> NodeConfig:
    """Raises ConfigError, JoinError, FormatError."""
    topics = parse_topics(environment)
    node = read_container(request, environment)
    config = _node_config(node, stop, at_end)
    warnings = (*node.warnings, *monitoring_warnings(node, config), *_changed_users(node, config))
    ignored = ignored_variables(environment, config.network)
    config = replace(config, warnings=(*config.warnings, *warnings, *ignored))
    store_first_users(node, config)
    # In Kubernetes, nothing publishes a port.
    if node.has_default_listener and "KUBERNETES_SERVICE_HOST" not in environment:
        config = with_published_port(config)
    return announcing(config, topics)


def _node_config(node: ContainerNode, stop: Callable[[ConfigError], None], at_end: ExitStack) -> NodeConfig:
    if not node.zookeeper:
        return node_config(single_by_default(node.start))
    from cli.image.zookeeper.forming import form_cluster, has_records
    from cli.image.zookeeper.meeting import Meeting

    meeting = Meeting(node.zookeeper, partial(has_records, node.start.log_dirs))
    at_end.callback(meeting.leave)
    return form_cluster(node, meeting, stop)


def monitoring_warnings(node: ContainerNode, config: NodeConfig) -> list[str]:
    """The warning if the file asks for JMX or the like."""
    port = config.network.node_listener.port
    where = f"port {port}" if port else "the port that node.ready logs"
    return java.monitoring_warnings(node.monitoring, f"/metrics on {where}")


def _changed_users(node: ContainerNode, config: NodeConfig) -> list[str]:
    """The warning if Bitnami's users differ from the users whose SCRAM credentials the cluster began with."""
    if not node.users or not identity_exists(f"{config.metadata_dir}/meta.properties"):
        return []
    from kraft.credentials.initial_users import INITIAL_USERS, initial_user, parse_initial_users

    try:
        first = parse_initial_users(Path(config.metadata_dir, INITIAL_USERS).read_text("utf-8"))
        changed = node.users.keys() ^ {user.name for user in first}
        for user in first:
            password = node.users.get(user.name)
            if password and user != initial_user(
                user.name, password, user.mechanism, user.iterations, user.salt
            ):
                changed.add(user.name)
    except OSError, ValueError:  # a broker has no such file, and a controller reports a damaged file
        return []
    if not first or not changed:
        return []
    return [
        f"{bitnami.USERS}: users or passwords have changed since the first start: "
        f"{', '.join(sorted(changed))}. SCRAM keeps the former logins until you change them with "
        "`kraft users`."
    ]


def store_first_users(node: ContainerNode, config: NodeConfig) -> None:
    """Give a new cluster the SCRAM credentials of Bitnami's users. Raises ConfigError, FormatError."""
    if (
        not node.users
        or not config.is_controller
        or identity_exists(f"{config.metadata_dir}/meta.properties")
    ):
        return
    from kraft.credentials.initial_users import initial_user, write_initial_users

    # A controller has no client listener, and stores the users for its brokers.
    mechanisms = bitnami.scram_mechanisms(node.start.given)
    if not config.is_broker and not mechanisms:
        mechanisms = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
    try:
        users = [initial_user(*user, mechanism) for user in node.users.items() for mechanism in mechanisms]
        write_initial_users(config.metadata_dir, users)
    except ValueError as error:
        raise ConfigError(f"{bitnami.USERS}: {error}.") from None
    except OSError as error:
        raise FormatError(f"{config.metadata_dir}: {error.strerror}") from error
