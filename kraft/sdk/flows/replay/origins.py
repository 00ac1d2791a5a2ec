"""Decides to which topics `replay` may send dead letters.

Whoever may write a dead letter topic chooses the headers of its dead letters. With ACLs, the headers alone
must therefore not lead a replay, which has the operator's rights, into a topic.
"""

import re
from collections.abc import Collection
from contextlib import closing

from kafkawire.access.acls import ANY, PatternType, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.retries import Backoff
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.errors import UsageError, explained
from kraft.sdk.runtime import ClientRuntime

_OF_QUEUE = "dlq."


class ReplayOrigins:
    """The topics to which the dead letters of `topic` may return. The caller has named those in `given`."""

    def __init__(self, runtime: ClientRuntime, topic: str, given: Collection[str] | None) -> None:
        self._runtime = runtime
        self._topic = topic
        self._given = given
        self._checked: set[str] = set()

    async def admits(self, origin: str) -> bool:
        """Whether a dead letter may return to `origin`. Raises UsageError if the caller must say."""
        if self._given is not None:
            return origin in self._given or split_priority(origin)[0] in self._given
        if origin not in self._checked and not await self.is_evident(origin):
            raise UsageError(
                f"A dead letter of {self._topic!r} names the origin {origin!r}, which its writer may have "
                "forged. Pass the topics whose dead letters belong there as origins=, or one topic for all "
                "dead letters as to=."
            )
        self._checked.add(origin)
        return True

    async def is_evident(self, origin: str) -> bool:
        """Whether the topic's name stands for `origin`, or the cluster has no ACLs."""
        queue = self._topic.removeprefix(_OF_QUEUE)
        if queue == self._topic and origin == re.sub("[._-][^._-]*$", "", self._topic):
            return True
        with explained():
            if not await self._has_acls():
                return True
            return queue != self._topic and await self._topics_of(queue) == {split_priority(origin)[0]}

    async def _has_acls(self) -> bool:
        cluster = self._runtime.cluster
        request = DescribeAclsRequest(
            resource_type_filter=ResourceType.TOPIC,
            resource_name_filter=self._topic,
            pattern_type_filter=PatternType.LITERAL,
            principal_filter=None,
            host_filter=None,
            operation=ANY,
            permission_type=ANY,
        )
        backoff = Backoff(cluster.options.retry)
        while True:
            try:
                response = await cluster.call_any(ApiKey.DESCRIBE_ACLS, request)
            except CONNECTION_FAILURES as failure:
                cluster.events.retry(ApiKey.DESCRIBE_ACLS, "a replay", failure, backoff)
                await backoff.pause()
            else:
                return bool(response.error_code != ErrorCode.SECURITY_DISABLED)

    async def _topics_of(self, queue: str) -> set[str]:
        """The topics of a queue without their priorities, as far as the client may see them."""
        cluster = self._runtime.cluster
        group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(queue, None)
        with closing(Coordinator(cluster, CoordinatorType.GROUP, queue)) as coordinator:
            try:
                response = await coordinator.ask(
                    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
                    DescribeShareGroupOffsetsRequest([group]),
                    lambda answer: ErrorCode.of(answer.groups[0].error_code),
                    cluster.options.request_timeout,
                )
            except KafkaError as error:
                if error.code.retriable:
                    raise
                return set()
        return {split_priority(topic.topic_name)[0] for topic in response.groups[0].topics}
