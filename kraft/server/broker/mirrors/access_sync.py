"""Copies the source's ACLs and quotas. A mirror changes and deletes only its own entries.

An entry is the mirror's own if the mirror has seen the entry at the source, even if somebody had created the
same entry here by hand. The end of a reversal also makes all entries of this cluster the mirror's own.
The metadata get an entry's digest before its creation, and lose the digest after its deletion.
"""

import asyncio
from collections.abc import Container, Iterable, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple

import msgspec

from kafkawire.access.acls import AclFilter
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorProblem, MirrorState, ProblemKind
from kafkawire.protocol.configs.describe_client_quotas import DescribeClientQuotasRequest
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest
from kraft.server.broker.mirrors.context import COMMAND_TIMEOUT, MirrorContext
from kraft.server.broker.mirrors.source import SourceCluster, check, in_chunks
from logstore.invariants import violated
from metadata.controller.commands.acl_commands import (
    AclCreation,
    AclsReply,
    CreateAcls,
    DeleteAcls,
)
from metadata.controller.commands.client_commands import (
    AlterClientQuotas,
    AlterClientQuotasReply,
    QuotaAlteration,
    QuotaOp,
)
from metadata.controller.commands.mirror_commands import NoteCopiedAccess
from metadata.image import QuotaEntity, quota_entity
from metadata.records import MirrorRecord, QuotaEntityPart

ENTRIES_PER_COMMAND: Final = 1000


class _Quota(NamedTuple):
    entity: QuotaEntity
    key: str


_Entry = AclCreation | _Quota


class AccessSync:
    """One round. Methods raise KafkaError."""

    def __init__(self, context: MirrorContext, source: SourceCluster, mirror: MirrorRecord) -> None:
        self.problems: list[MirrorProblem] = []
        self._context = context
        self._source = source
        self._mirror = mirror
        self._copied = frozenset(mirror.copied_access)

    async def run(self) -> None:
        """Copy whatever the mirror's settings ask for.

        Nothing is copied during a reversal. The source may then still follow this cluster, and would hand
        back an ACL that was just revoked here.
        """
        topics = self._context.image.topics.of_mirror(self._mirror.name)
        if any(state.state is MirrorState.PREPARING for _, state in topics):
            return
        if self._mirror.settings.acls:
            await self._copy_acls()
        if self._mirror.settings.quotas:
            await self._copy_quotas()

    async def adopt(self) -> None:
        """Make this cluster's present entries the mirror's own. The next round treats them as copies."""
        entries: list[_Entry] = []
        if self._mirror.settings.acls:
            entries += self._local_acls()
        if self._mirror.settings.quotas:
            entries += self._local_quotas()
        await self._own(entries)

    async def _own(self, entries: Sequence[_Entry]) -> None:
        """Store the digests of these entries."""
        for chunk in in_chunks(entries, ENTRIES_PER_COMMAND):
            await self._note(added=chunk)
            await asyncio.sleep(0)

    def _local_acls(self) -> dict[AclCreation, None]:
        return dict.fromkeys(AclCreation(*acl) for acl in self._context.image.acls)

    def _local_quotas(self) -> dict[_Quota, float]:
        stored = self._context.image.client_quotas
        return {
            _Quota(entity, key): value for entity, values in stored.items() for key, value in values.items()
        }

    async def _copy_acls(self) -> None:
        response = await self._source.call(ApiKey.DESCRIBE_ACLS, DescribeAclsRequest(*AclFilter()))
        if response.error_code == ErrorCode.SECURITY_DISABLED:
            return
        check(response.error_code, "its ACLs")
        theirs = dict.fromkeys(
            AclCreation(
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
                pattern_type=resource.pattern_type,
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation,
                permission=acl.permission_type,
            )
            for resource in response.resources
            for acl in resource.acls
        )
        ours = self._local_acls()
        await self._own(list(theirs))
        for new in in_chunks([acl for acl in theirs if acl not in ours], ENTRIES_PER_COMMAND):
            await self._send(CreateAcls(tuple(new)))
        revoked = [acl for acl in ours if acl not in theirs and _digest(acl) in self._copied]
        for gone in in_chunks(revoked, ENTRIES_PER_COMMAND):
            _check_deletable(gone, theirs, self._copied)
            if await self._send(DeleteAcls(tuple(AclFilter(*acl) for acl in gone))):
                await self._note(removed=gone)

    async def _copy_quotas(self) -> None:
        response = await self._source.call(ApiKey.DESCRIBE_CLIENT_QUOTAS, DescribeClientQuotasRequest())
        check(response.error_code, "its quotas")
        theirs = {
            _Quota(
                quota_entity(QuotaEntityPart(part.entity_type, part.entity_name) for part in entry.entity),
                value.key,
            ): value.value
            for entry in response.entries or ()
            for value in entry.values
        }
        ours = self._local_quotas()
        await self._own(list(theirs))
        changed = [quota for quota, limit in theirs.items() if ours.get(quota) != limit]
        revoked = [quota for quota in ours if quota not in theirs and _digest(quota) in self._copied]
        for quotas in in_chunks(changed + revoked, ENTRIES_PER_COMMAND):
            gone = [quota for quota in quotas if quota not in theirs]
            _check_deletable(gone, theirs, self._copied)
            operations: dict[QuotaEntity, list[QuotaOp]] = {}
            for quota in quotas:
                operations.setdefault(quota.entity, []).append(QuotaOp(quota.key, theirs.get(quota)))
            alterations = (QuotaAlteration(entity, tuple(ops)) for entity, ops in operations.items())
            if await self._send(AlterClientQuotas(tuple(alterations))):
                await self._note(removed=gone)

    async def _note(self, added: Iterable[_Entry] = (), removed: Iterable[_Entry] = ()) -> None:
        new = tuple(digest for digest in map(_digest, added) if digest not in self._copied)
        command = NoteCopiedAccess(self._mirror.name, new, tuple(map(_digest, removed)))
        if command.added or command.removed:
            await self._context.command(command)

    async def _send(self, command: CreateAcls | DeleteAcls | AlterClientQuotas) -> bool:
        """Whether the controller has taken every entry."""
        reply = await self._context.base.controller.call(command, COMMAND_TIMEOUT)
        assert isinstance(reply, AclsReply | AlterClientQuotasReply)
        results = reply.results if isinstance(reply, AclsReply) else reply.entries
        refusals = [result.error_message for result in results if result.error_code]
        if refusals:
            detail = f"this cluster refuses {len(refusals)} of the ACLs or quotas: {refusals[0]}"
            self.problems.append(MirrorProblem(ProblemKind.REFUSED, detail))
        return not refusals


def _check_deletable(entries: Iterable[_Entry], at_source: Container[_Entry], own: Container[bytes]) -> None:
    for entry in entries:
        if entry in at_source or _digest(entry) not in own:
            violated("a mirror deletes only its own ACLs and quotas that the source lacks", entry=entry)


def _digest(entry: _Entry) -> bytes:
    """The metadata store this value, so it must never change."""
    return blake2b(msgspec.json.encode(entry), digest_size=8).digest()
