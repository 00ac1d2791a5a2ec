"""Makes a stopped survivor the only voter, after its quorum has lost the majority for good.

The survivor's log gets a new term, a set with one voter, and a new generation. Entries that only the lost
voters had are gone. A node with a log of an earlier generation stops when it meets the recovered quorum. The
quorum keeps dialling the former voters for that purpose.
"""

from collections.abc import Mapping

import msgspec

from kraft.server.quorum.change_rules import MAX_VOTERS
from kraft.server.quorum.commands import NO_OP, decode_batch, encode_voters_entry
from kraft.server.quorum.members import Address
from kraft.server.quorum.raft import guard
from kraft.server.quorum.storage.inspection import IntactContents, inspect
from kraft.server.quorum.storage.journal import Journal, QuorumIdentity, Seat, Vote
from kraft.server.quorum.storage.repair import QuorumContents, replace_files
from kraft.server.quorum.voter_set import NO_DIRECTORY, Voter, VoterSet
from logstore.disk.storage import Storage


class RecoveryError(Exception):
    """The directory cannot be recovered from. The message is one line for the operator."""


class RecoveryPlan(msgspec.Struct, frozen=True):
    """A survivor's log, and the voters that a recovery drops."""

    findings: IntactContents
    survivor: Voter
    voters: VoterSet
    """The newest voters that the survivor knows. Static voters have their configured addresses."""
    next_offset: int
    """The number of metadata records that the recovered quorum begins with."""

    @property
    def last_index(self) -> int:
        return self.findings.entries[-1][1]

    @property
    def last_term(self) -> int:
        return self.findings.entries[-1][2]

    @property
    def dropped(self) -> tuple[Voter, ...]:
        """The other voters."""
        return tuple(voter for voter in self.voters.voters if voter.node_id != self.survivor.node_id)


def plan_recovery(
    storage: Storage, directory: str, own: Voter, configured: Mapping[int, Address]
) -> RecoveryPlan:
    """Read the survivor's files, and change nothing. Raises RecoveryError, StorageError.

    `own` has the directory id of `meta.properties`. `configured` is `controller.quorum.voters`.
    """
    findings = inspect(storage, directory)
    next_offset = _next_offset(findings)
    if next_offset == 0:
        raise RecoveryError(
            f"{directory}: has no intact metadata. Recover from another controller, or restore a backup."
        )
    identity = findings.identity or QuorumIdentity((), None)
    stored = Journal(list(findings.entries), Vote(0, None), findings.snapshot).voters
    fixed = sorted(identity.voters or configured)
    known = stored or VoterSet(
        tuple(Voter(node_id, NO_DIRECTORY, *configured.get(node_id, ("", 0))) for node_id in fixed)
    )
    directory_id = own.directory_id if identity.seat is None else identity.seat.directory_id
    survivor = Voter(own.node_id, directory_id, *(known.get(own.node_id) or own).address)
    plan = RecoveryPlan(findings, survivor, known, next_offset)
    if stored is None and not all(voter.port for voter in plan.dropped):
        raise RecoveryError(
            f"{directory}: belongs to a static quorum, and the addresses of its voters are needed. "
            "Pass the node's file with --config."
        )
    if not plan.dropped and guard.is_voter(known, survivor) and findings.damage is None:
        raise RecoveryError(
            f"Controller {own.node_id} is already the only voter, and its log is intact. Start the node."
        )
    return plan


def _next_offset(findings: IntactContents) -> int:
    snapshot = findings.snapshot
    covered, offset = (0, 0) if snapshot is None else (snapshot.id.last_index, snapshot.next_offset)
    for command, index, term in findings.entries:
        batch = decode_batch(command) if index > covered else None
        if batch is not None and guard.is_deliverable(batch.term, batch.expected_offset, term, offset):
            offset += len(batch.records)
    return offset


def recover(storage: Storage, directory: str, plan: RecoveryPlan, now_ms: int) -> str | None:
    """Carry out `plan`. Returns the path of the earlier files. Raises StorageError.

    The generation is the time, so that the later of two separate recoveries prevails.
    """
    findings = plan.findings
    survivor = plan.survivor
    identity = findings.identity or QuorumIdentity((), None)
    known = identity.seat or Seat(survivor.directory_id)
    generation = max(now_ms, known.generation + 1, known.superseded_by + 1)
    term = max(plan.last_term, 0 if findings.vote is None else findings.vote.term) + 1
    voters = VoterSet.dynamic([survivor], (*plan.voters.former[-MAX_VOTERS:], *plan.dropped))
    added = [(NO_OP, plan.last_index + 1, term), (encode_voters_entry(voters), plan.last_index + 2, term)]
    contents = QuorumContents(
        Vote(term, survivor.node_id),
        QuorumIdentity((), identity.origin, Seat(survivor.directory_id, generation, is_only_voter=True)),
        findings.snapshot,
        findings.entries + added,
    )
    return replace_files(storage, directory, contents)
