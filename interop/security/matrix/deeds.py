"""What a broker, the SDK or a command does on a user's behalf, with the right that the deed needs.

Apache Kafka checks none of these deeds, or lacks them, so each names a test instead of a recorded answer.
"""

from typing import NamedTuple


class Deed(NamedTuple):
    """One row of the page. `test` is a path below `tests/`, and the name of a function there."""

    helper: str
    deed: str
    rule: str
    test: str


_DEEDS = "security/access/test_deeds.py::"
_SPONSOR = f"{_DEEDS}test_a_dead_letter_waits_for_each_right_of_its_sponsor"
_MATRIX = "interop/test_permission_matrix.py::test_the_answers_are_apache_kafkas"
_WORKER = "admin/commands/access/test_least_permissions.py::test_each_denial_of_a_worker_names_the_next_grant"
_OWN_LOGIN = "admin/commands/access/test_few_permissions.py::test_a_denial_names_the_permission_and_its_grant"

DEEDS = (
    Deed(
        "broker",
        "writes a queue's dead letter",
        "the [sponsor](../queues.md#rights) needs READ on the task's topic, "
        "and WRITE on the dead letter topic",
        _SPONSOR,
    ),
    Deed("broker", "creates a dead letter topic", "the sponsor needs CREATE", _SPONSOR),
    Deed(
        "broker",
        "holds back retention for a waiting dead letter",
        "the sponsor needs ALTER_CONFIGS on the task's topic",
        f"{_DEEDS}test_a_dead_letter_holds_retention_only_by_the_right_to_change_it",
    ),
    Deed(
        "broker",
        "copies all records and secrets into a bucket",
        "a change of an `object.storage.*` key also needs ALTER on the cluster",
        "security/access/test_checks.py::test_the_right_to_change_configs_cannot_send_the_records_elsewhere",
    ),
    Deed("broker", "creates a topic that Metadata names", "the client needs CREATE", _MATRIX),
    Deed(
        "SDK, Celery",
        "a relay delivers another client's delayed record",
        "WRITE on `kraft-delayed.TOPIC` counts only with WRITE on `TOPIC`. No header names the topic",
        f"{_DEEDS}test_a_delayed_record_needs_the_right_to_write_its_topic",
    ),
    Deed(
        "SDK",
        "`replay()` sends a task again",
        "the broker's headers name the origin, whatever headers the task has",
        f"{_DEEDS}test_the_headers_of_a_task_do_not_steer_its_replay",
    ),
    Deed(
        "SDK",
        "`replay()` sends a dead letter that a client wrote",
        "goes only to a topic that [the caller names](../sdk/failures.md#dead-letters)",
        f"{_DEEDS}test_a_made_up_dead_letter_does_not_steer_a_replay",
    ),
    Deed(
        "SDK",
        "`reply()` answers a request",
        "goes to the topic of the call; a request whose header names another topic is refused",
        "sdk/flows/test_replies.py::test_failures_are_explained",
    ),
    Deed(
        "SDK, Celery",
        "writes a reader's dead letters; creates topics for dead letters, delays and queues; "
        "configures a group",
        "uses the client's own login, with [these rights](../sdk/security.md#permissions)",
        _WORKER,
    ),
    Deed(
        "Celery",
        "a worker sends replies, retries and the further tasks that a task names",
        "stays in the topics of the URL's namespace, whose users trust each other",
        "sdk/celery/test_kombu.py::test_the_url_gives_servers_login_and_namespace",
    ),
    Deed(
        "command, console",
        "`kraft queues replay` sends tasks again",
        "goes only to topics of the queue, which the preview lists",
        "admin/queues/test_queue_commands.py::"
        "test_a_replay_reads_bare_dead_letters_from_the_topic_and_removes_only_what_it_has_sent",
    ),
    Deed(
        "command",
        "`kraft queues replay --execute` for a queue of several topics",
        "goes only to the topics that `--topic` names",
        "admin/queues/test_queue_commands.py::test_with_acls_the_user_names_the_topics_of_a_replay",
    ),
    Deed(
        "command",
        "`kraft replay --execute` sends a dead letter that a client wrote",
        "goes only to a topic that `--to` or the dead letter topic's name identifies",
        "admin/records/test_dead_letter_replay.py::"
        "test_with_acls_a_header_alone_chooses_no_topic_and_marks_need_their_rights",
    ),
    Deed(
        "command, console",
        "every other change, such as `kraft replay`, `copy` and `apply`",
        "uses the user's own login, and writes to the topics that the user names",
        _OWN_LOGIN,
    ),
)
