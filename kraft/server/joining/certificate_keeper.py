"""Keeps the certificate of a secure member valid, and its authority the same as that of the other members.

Nothing here needs a valid certificate, a quorum or the metadata log: each of those may be what is missing.
Members compare their authorities by the exchange of joining. A cluster at rest sends no such message.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection
from datetime import UTC, datetime
from typing import Final, Protocol

from kraft.credentials.certificate_folder import CertificateFolder, CertificateFolderError
from kraft.credentials.certificates import Validity
from kraft.credentials.shared_authority import Authority, RolloverProgress, SharedAuthority, Version
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.config import Address, NodeConfig
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import Comparison, Standing
from kraft.server.joining.rollover import obstacle_to_step
from kraft.server.joining.secure_files import SecureFiles
from kraft.server.security.tls.node_tls import WATCH_INTERVAL

CHECK_INTERVAL: Final = 2.0
LOAD_SECONDS: Final = 3 * WATCH_INTERVAL
"""Time in which all processes of a node load changed files."""
STALL_TIMEOUT: Final = 10.0
"""Seconds without service after which a node asks for a later authority. Also precedes `rollover.waiting`."""
_FAILURES: Final = (JoinError, CertificateFolderError, OSError)


class KnownNodes(Protocol):
    """The cluster, as far as this node knows it."""

    @property
    def is_served(self) -> bool:
        """Whether this node follows the cluster's metadata."""

    @property
    def voters(self) -> int:
        """The number of voters."""

    def others(self) -> Collection[Address]:
        """The node listeners of the other members."""

    async def compare(self, address: Address, version: Version) -> Standing | None:
        """The answer of a member, or None if the member is off."""


class CertificateKeeper:
    """Checks the files until cancelled. A failure is logged once, and never stops the node."""

    def __init__(self, config: NodeConfig, members: KnownNodes, clock: Clock) -> None:
        self._config = config
        self._members = members
        self._clock = clock
        self._files = SecureFiles(config.metadata_dir)
        self._progress = RolloverProgress()
        self._obstacle = "is starting."
        self._changed_at = clock.monotonic()
        self._served_at = self._changed_at
        self._free_at = self._changed_at
        self._level: set[Address] = set()
        """The members that are known to have this node's version."""
        self._ahead: Address | None = None
        """A member that has named a later version."""
        self._logged: dict[str, str | None] = {}
        self._turn = asyncio.Lock()
        self._events = Events("join")

    async def run(self) -> None:
        while True:
            await self.check()
            await asyncio.sleep(CHECK_INTERVAL)

    async def check(self) -> None:
        """Renew the certificate, compare with other members, and take a step of a rollover that is due."""
        await self._keep_files()
        own = self._standing()
        asked = self._members_to_ask(own)
        answers = await asyncio.gather(*(self._members.compare(address, own.version) for address in asked))
        others = {
            address: answer for address, answer in zip(asked, answers, strict=True) if answer is not None
        }
        self._level |= {address for address, answer in others.items() if answer.version == own.version}
        offered = [answer.authority for answer in others.values() if answer.authority is not None]
        obstacle = obstacle_to_step(own, others, self._members.voters) if own.is_due else None
        try:
            if offered:
                await self._in_folder(lambda folder: _adopt(folder, offered))
            elif own.is_due and obstacle is None:
                await self._in_folder(lambda folder: _take_step(folder, own.version))
        except _FAILURES as error:
            obstacle = f"this node cannot store the next step: {_reason(error)}"
        self._note_wait(obstacle)
        if offered or own.is_due:
            await self._keep_files()

    async def answer(self, comparison: Comparison) -> Standing:
        """The answer to another member."""
        own = self._standing()
        if comparison.version > own.version:
            self._ahead = comparison.address
        if comparison.version >= own.version:
            return own
        try:
            return Standing(own.version, authority=await self._in_folder(_export))
        except _FAILURES as error:
            return Standing(own.version, f"cannot read its authority: {_reason(error)}")

    def _standing(self) -> Standing:
        progress = self._progress
        is_loading = self._clock.monotonic() - self._changed_at < LOAD_SECONDS
        is_due = progress.next_step is not None and self._now().timestamp() >= progress.due
        return Standing(progress.version, "is loading its files." if is_loading else self._obstacle, is_due)

    def _members_to_ask(self, own: Standing) -> list[Address]:
        if self._members.is_served:
            self._served_at = self._clock.monotonic()
        ahead = self._ahead
        self._ahead = None
        asked = set() if ahead is None else {ahead}
        if own.is_due or self._clock.monotonic() - self._served_at >= STALL_TIMEOUT:
            asked.update(self._members.others())
        elif own.version.steps:
            asked.update(set(self._members.others()) - self._level)
        return sorted(asked)

    def _note_wait(self, obstacle: str | None) -> None:
        if obstacle is None:
            self._free_at = self._clock.monotonic()
        is_long = self._clock.monotonic() - self._free_at >= STALL_TIMEOUT
        if self._is_new("wait", obstacle if is_long else None):
            self._events.warning("rollover.waiting", reason=obstacle)

    # -- files ------------------------------------------------------------------------------------

    async def _keep_files(self) -> None:
        """Renew the certificate, and note the version and the obstacle that the files give."""
        progress = self._progress
        failure = None
        obstacle = ""
        try:
            progress, obstacle = await asyncio.to_thread(_read_progress, self._files.folder(self._now()))
            if await asyncio.to_thread(self._files.renew, self._config, self._now()):
                self._changed_at = self._clock.monotonic()
            if progress.version != self._progress.version:
                await self._in_folder(_renew_others)
        except _FAILURES as error:
            failure = _reason(error)
        if self._is_new("renewal", failure):
            self._events.error("certificate.not_renewed", reason=failure)
        if failure and progress.next_step != "issue":  # the step `issue` may be the very remedy
            obstacle = f"has no new certificate: {failure}"
        self._obstacle = obstacle
        if progress.version != self._progress.version:
            self._note_progress(progress)

    def _note_progress(self, progress: RolloverProgress) -> None:
        self._progress = progress
        self._level = set()
        self._changed_at = self._clock.monotonic()
        self._free_at = self._changed_at
        due = datetime.fromtimestamp(progress.due, UTC).isoformat() if progress.next_step else "-"
        self._events.info(
            "rollover.step", steps=progress.version.steps, next=progress.next_step or "none", due=due
        )

    async def _in_folder[T](self, work: Callable[[CertificateFolder], T]) -> T:
        folder = self._files.folder(self._now())

        def locked() -> T:
            with folder.locked():
                return work(folder)

        async with self._turn:  # a command may hold the lock for long, and threads are few
            return await asyncio.to_thread(locked)

    def _now(self) -> datetime:
        return datetime.fromtimestamp(self._clock.wall_ms() / 1000, UTC)

    def _is_new(self, subject: str, problem: str | None) -> bool:
        """Note the present problem of a subject. Returns whether the problem is to be logged."""
        before = self._logged.get(subject)
        self._logged[subject] = problem
        return problem is not None and problem != before


def _read_progress(folder: CertificateFolder) -> tuple[RolloverProgress, str]:
    progress = SharedAuthority(folder).progress()
    if (chain := folder.next_chain()) and not Validity.of(chain).covers(folder.now):
        return progress, "finds the new authority out of date. Check the clocks, or start the rollover again."
    if chain and all(authority.certificate != chain[-1] for authority in folder.authorities()):
        return progress, "lacks the new authority in ca.pem. Start the rollover again."
    return progress, ""


def _export(folder: CertificateFolder) -> Authority:
    folder.check_files()  # damage must not spread
    return SharedAuthority(folder).export()


def _adopt(folder: CertificateFolder, offered: Collection[Authority]) -> None:
    shared = SharedAuthority(folder)
    latest = max(offered, key=lambda authority: authority.progress.version)
    if latest.progress.version > shared.progress().version:  # a command may have come in between
        folder.keep_old_key(unless=latest.key)
        shared.adopt(latest)


def _take_step(folder: CertificateFolder, version: Version) -> None:
    shared = SharedAuthority(folder)
    if shared.progress().version == version:
        shared.take_next_step()


def _renew_others(folder: CertificateFolder) -> None:
    """Renew the certificates that the operator has issued in this folder, as the step `issue` does."""
    with contextlib.suppress(CertificateFolderError):  # `kraft certificates list` names a damaged file
        for stored in folder.of_other_authorities():
            folder.renew(stored)


def _reason(error: Exception) -> str:
    if isinstance(error, OSError):
        return f"{error.strerror or error}. Check the disk and the permissions of the folder `certificates`."
    return str(error)
