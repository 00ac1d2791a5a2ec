"""The route table. A handler's docstring names the permissions that depend on the data."""

from typing import Final

from kafkawire.access.acls import AclOperation as Acl
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.openapi import describe_routes
from kraft.admin.console.api.route import ApiRoute, Audience
from kraft.admin.console.handover import CLUSTER_PATH, SESSION_PATH
from kraft.admin.console.permissions import EVERY, ResourceAction
from kraft.admin.console.routes import (
    acls,
    autopilot,
    backups,
    brokers,
    cluster,
    groups,
    iceberg,
    login,
    metrics,
    mirrors,
    moves,
    queues,
    quotas,
    records,
    session,
    subjects,
    topics,
    transactions,
    users,
)
from kraft.admin.console.routes.record_streams import CSV, JSON_LINES, SearchLine
from kraft.version import __version__


def describe_api() -> dict[str, object]:
    """The OpenAPI document of the API."""
    return describe_routes(ROUTES, __version__)


async def get_routes(_: ApiCall) -> dict[str, str]:
    """List the routes."""
    return {f"{route.method} {route.path}": route.documentation.partition("\n")[0] for route in ROUTES}


async def get_description(_: ApiCall) -> dict[str, object]:
    """Describe the routes in OpenAPI 3.1."""
    return describe_api()


def _topic(operation: Acl, name: str = "{topic}") -> tuple[ResourceAction, ...]:
    return (ResourceAction(operation, "TOPIC", name),)


def _group(operation: Acl, name: str = "{group}") -> tuple[ResourceAction, ...]:
    return (ResourceAction(operation, "GROUP", name),)


def _cluster(*operations: Acl) -> tuple[ResourceAction, ...]:
    return tuple(ResourceAction(operation, "CLUSTER") for operation in operations)


_USERS: Final = Audience.USERS
_ALTER: Final = _cluster(Acl.ALTER)
_OVERVIEW: Final = (ResourceAction(Acl.DESCRIBE, "CLUSTER"), *_topic(Acl.DESCRIBE, EVERY))
_HANGING: Final = (
    *_topic(Acl.READ, EVERY),  # as DescribeProducers needs
    ResourceAction(Acl.DESCRIBE, "TRANSACTIONAL_ID", EVERY),
)
_EXAMINATION: Final = (
    *_OVERVIEW,
    ResourceAction(Acl.DESCRIBE_CONFIGS, "CLUSTER"),
    *_topic(Acl.DESCRIBE_CONFIGS, EVERY),
    *_group(Acl.DESCRIBE, EVERY),
    *_HANGING,
)
_ALL_NAMES: Final = (*_OVERVIEW, *_group(Acl.DESCRIBE, EVERY))
_ABORT: Final = (ResourceAction(Acl.WRITE, "TRANSACTIONAL_ID", "{transactional_id}"),)
_CANCELLATION: Final = (*_OVERVIEW, *_cluster(Acl.ALTER, Acl.ALTER_CONFIGS))
_READ: Final = _topic(Acl.READ)
_QUEUE: Final = _group(Acl.DESCRIBE, "{queue}")
_TOPIC: Final = "/api/topics/{topic}"

ROUTES: Final[tuple[ApiRoute, ...]] = (
    ApiRoute("GET", "/api", get_routes, _USERS, connects=False),
    ApiRoute("GET", "/api/openapi.json", get_description, _USERS, connects=False),
    ApiRoute("GET", "/api/login", login.get_login_methods, Audience.ANYONE, connects=False),
    ApiRoute("POST", "/api/login", login.log_in, Audience.ANYONE, connects=False),
    ApiRoute("POST", "/api/logout", login.log_out, Audience.ANYONE, connects=False),
    ApiRoute("GET", SESSION_PATH, session.get_session, _USERS, connects=False),
    ApiRoute("GET", CLUSTER_PATH, cluster.get_cluster, _OVERVIEW),
    ApiRoute("GET", "/api/doctor", cluster.get_doctor, _EXAMINATION),
    ApiRoute("GET", "/metrics", metrics.get_metrics, _ALL_NAMES, streams={metrics.TEXT: str}),
    ApiRoute("GET", "/api/brokers/{broker}", brokers.get_broker, _OVERVIEW),
    ApiRoute("GET", "/api/moves", moves.get_moves, _OVERVIEW),
    ApiRoute("POST", "/api/moves/cancel", moves.preview_cancellation, _CANCELLATION),
    ApiRoute("GET", "/api/transactions", transactions.get_transactions, _USERS),
    ApiRoute("GET", "/api/transactions/hanging", transactions.get_hanging_transactions, _HANGING),
    ApiRoute("POST", "/api/transactions/{transactional_id}/abort", transactions.preview_abort, _ABORT),
    ApiRoute("GET", "/api/autopilot", autopilot.get_autopilot, _cluster(Acl.DESCRIBE)),
    ApiRoute("POST", "/api/autopilot/pause", autopilot.post_pause, _ALTER, writes=True),
    ApiRoute("GET", "/api/configs", cluster.get_config_differences, _USERS),
    ApiRoute("GET", "/api/configs/{type}/{name}", cluster.get_configs, _USERS),
    ApiRoute("POST", "/api/configs/alter", cluster.preview_config_change, _cluster(Acl.ALTER_CONFIGS)),
    ApiRoute("GET", "/api/topics", topics.get_topics, _USERS),
    ApiRoute("POST", "/api/topics", topics.post_topic, _topic(Acl.CREATE, "{name}"), writes=True),
    ApiRoute("GET", _TOPIC, topics.get_topic, _topic(Acl.DESCRIBE)),
    ApiRoute("POST", f"{_TOPIC}/alter", topics.preview_topic_change, _topic(Acl.DESCRIBE)),
    ApiRoute("POST", f"{_TOPIC}/delete", topics.preview_topic_deletion, _topic(Acl.DELETE)),
    ApiRoute("POST", f"{_TOPIC}/truncate", topics.preview_truncation, _topic(Acl.DELETE)),
    ApiRoute("GET", f"{_TOPIC}/records", records.get_records, _READ, streams={CSV: str, JSON_LINES: dict}),
    ApiRoute("POST", f"{_TOPIC}/records", records.post_record, _topic(Acl.WRITE), writes=True),
    ApiRoute("GET", _TOPIC + "/records/{partition}/{offset}", records.get_record, _READ),
    ApiRoute("GET", f"{_TOPIC}/search", records.search_topic, _READ, streams={JSON_LINES: SearchLine}),
    ApiRoute("POST", f"{_TOPIC}/replay", records.preview_replay, _READ),
    ApiRoute("GET", "/api/groups", groups.get_groups, _USERS),
    ApiRoute("GET", "/api/groups/{group}", groups.get_group, _group(Acl.DESCRIBE)),
    ApiRoute("POST", "/api/groups/{group}/reset", groups.preview_reset, _group(Acl.READ)),
    ApiRoute("POST", "/api/groups/{group}/delete", groups.preview_group_deletion, _group(Acl.DELETE)),
    ApiRoute("GET", "/api/queues", queues.get_queues, _USERS),
    ApiRoute("GET", "/api/queues/{queue}", queues.get_queue, _QUEUE),
    ApiRoute("POST", "/api/queues/{queue}/replay", queues.preview_letter_replay, _QUEUE),
    ApiRoute("GET", "/api/queues/{queue}/depth", queues.get_depth, _QUEUE),
    ApiRoute("GET", "/api/queues/{queue}/scheduled", queues.get_scheduled, _QUEUE),
    ApiRoute("POST", "/api/queues/{queue}/cancel", queues.preview_task_cancellation, _QUEUE),
    ApiRoute("GET", "/api/iceberg", iceberg.get_tables, _topic(Acl.DESCRIBE, EVERY)),
    ApiRoute("GET", "/api/backups", backups.get_backups, _OVERVIEW),
    ApiRoute("GET", "/api/backups/points", backups.get_restore_points, _cluster(Acl.DESCRIBE)),
    ApiRoute("POST", "/api/backups/points", backups.post_restore_point, _ALTER, writes=True),
    ApiRoute("GET", "/api/mirrors", mirrors.get_mirrors, _ALL_NAMES),
    ApiRoute("GET", "/api/mirrors/{mirror}", mirrors.get_mirror, _ALL_NAMES),
    ApiRoute("POST", "/api/mirrors/{mirror}/pause", mirrors.post_mirror_pause, _ALTER, writes=True),
    ApiRoute("GET", "/api/subjects", subjects.get_subjects, _USERS),
    ApiRoute("GET", "/api/subjects/{subject}", subjects.get_subject, _USERS),
    ApiRoute("GET", "/api/subjects/{subject}/difference", subjects.get_difference, _USERS),
    ApiRoute("POST", "/api/subjects/{subject}/register", subjects.preview_registration, _USERS),
    ApiRoute("GET", "/api/users", users.get_users, _cluster(Acl.DESCRIBE)),
    ApiRoute("POST", "/api/users", users.post_user, _ALTER, writes=True),
    ApiRoute("POST", "/api/users/{user}/password", users.post_password, _ALTER, writes=True),
    ApiRoute("POST", "/api/users/{user}/delete", users.preview_user_deletion, _ALTER),
    ApiRoute("GET", "/api/acls", acls.get_acls, _cluster(Acl.DESCRIBE)),
    ApiRoute("GET", "/api/acls/explain", acls.explain_acls, _cluster(Acl.DESCRIBE)),
    ApiRoute("POST", "/api/acls/create", acls.preview_acl_creation, _ALTER),
    ApiRoute("POST", "/api/acls/delete", acls.preview_acl_deletion, _ALTER),
    ApiRoute("GET", "/api/quotas", quotas.get_quotas, _cluster(Acl.DESCRIBE_CONFIGS)),
    ApiRoute("POST", "/api/quotas", quotas.post_quotas, _cluster(Acl.ALTER_CONFIGS), writes=True),
    ApiRoute("POST", "/api/quotas/delete", quotas.preview_quota_deletion, _cluster(Acl.ALTER_CONFIGS)),
    ApiRoute("POST", "/api/plans/{id}/apply", session.apply_plan, _USERS, writes=True),
)
