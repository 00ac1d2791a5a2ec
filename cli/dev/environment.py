"""The environment in which the command of `dev` finds its cluster."""

from collections.abc import Mapping
from typing import Final

from kraft.credentials.client_forms import MECHANISM, PROTOCOL
from kraft.launch.local_cluster import LocalCluster

_BOOTSTRAP_VARIABLES: Final = (
    "KRAFT_BOOTSTRAP",
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_BROKERS",
    "BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
)
_REGISTRY_VARIABLES: Final = (
    "SCHEMA_REGISTRY_URL",
    "KAFKA_SCHEMA_REGISTRY_URL",
    "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL",
)


def command_environment(
    inherited: Mapping[str, str], cluster: LocalCluster, bootstrap: str | None = None
) -> dict[str, str]:
    """The inherited variables, with those of `cluster_variables` replaced or removed.

    A shell may describe a production cluster by the same names, and no such value may reach a test.
    `bootstrap` replaces the brokers' own addresses, such as by those of a proxy.
    """
    variables = {**inherited, **cluster_variables(cluster)}
    if bootstrap is not None:
        variables |= dict.fromkeys(_BOOTSTRAP_VARIABLES, bootstrap)
    return {name: text for name, text in variables.items() if text is not None}


def cluster_variables(cluster: LocalCluster) -> dict[str, str | None]:
    """All variables that describe a cluster. A variable is None if this cluster has no such thing."""
    plan = cluster.plan
    security = cluster.security
    login = None if security is None else security.login()
    container_host = plan.container_host
    return {
        **dict.fromkeys(_BOOTSTRAP_VARIABLES, plan.bootstrap),
        "KRAFT_CONTEXT": None,  # would outrank KRAFT_BOOTSTRAP
        **dict.fromkeys(_REGISTRY_VARIABLES, cluster.registry_url()),
        "KAFKA_REST_URL": cluster.http_api_url(),
        "KAFKA_CONTAINER_BOOTSTRAP_SERVERS": plan.container_bootstrap or None,
        "KAFKA_CONTAINER_SCHEMA_REGISTRY_URL": container_host and cluster.registry_url(container_host),
        "KAFKA_SECURITY_PROTOCOL": plan.client_protocol if login is None else PROTOCOL,
        "KAFKA_SASL_MECHANISM": None if login is None else MECHANISM,
        "KAFKA_SASL_USERNAME": None if login is None else login.user,
        "KAFKA_SASL_PASSWORD": None if login is None else login.password,
        "KAFKA_SSL_CA_LOCATION": None if login is None else str(login.authority),
        "KAFKA_CLIENT_FILES": None if security is None else str(security.clients),
    }
