"""All nemeses by name."""

from collections.abc import Collection

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.behind import ControllerBehind
from chaos.harness.nemeses.clocks import ClockSkew
from chaos.harness.nemeses.directories import FailedDirectory
from chaos.harness.nemeses.disks import BitFlip, FullDisk, NoSpace, Truncation
from chaos.harness.nemeses.lost import LostMachine
from chaos.harness.nemeses.neighbours import OverQuota, SlowUploads
from chaos.harness.nemeses.network import (
    Disconnect,
    IsolateController,
    IsolateCoordinator,
    IsolateLeader,
    OneWayDisconnect,
    PartialDisconnect,
    SlowLink,
)
from chaos.harness.nemeses.overload import Overload, OverloadKill
from chaos.harness.nemeses.power import PowerLoss
from chaos.harness.nemeses.processes import Kill, KillAll, PauseNode, RollingRestart
from chaos.harness.nemeses.replaced import ReplacedDisk
from chaos.harness.nemeses.stalls import StalledDirectory
from chaos.harness.nemeses.stores import Restore, StoreAway, StoreLosesResponses, StoreSlow, StoreThrottles
from chaos.harness.nemeses.swaps import PartKill, PauseKill
from chaos.harness.nemeses.topics import BigTopics
from chaos.harness.nemeses.voters import ChangeVoters
from chaos.harness.options import OptionError, StoreKind, Workload, parse_nemeses

ALL: tuple[type[Nemesis], ...] = (
    Kill,
    KillAll,
    PauseNode,
    RollingRestart,
    Disconnect,
    OneWayDisconnect,
    PartialDisconnect,
    IsolateLeader,
    IsolateController,
    IsolateCoordinator,
    SlowLink,
    PartKill,
    PauseKill,
    FullDisk,
    NoSpace,
    BitFlip,
    Truncation,
    ClockSkew,
    BigTopics,
    Overload,
    OverloadKill,
    OverQuota,
    SlowUploads,
    ReplacedDisk,
    FailedDirectory,
    StalledDirectory,
    LostMachine,
    ControllerBehind,
    ChangeVoters,
    PowerLoss,
    Restore,
    StoreAway,
    StoreSlow,
    StoreThrottles,
    StoreLosesResponses,
)
NEMESES = {nemesis.name: nemesis for nemesis in ALL}
EVERY = "all"
_REPLACE_DIRECTORIES = (FailedDirectory, ReplacedDisk, LostMachine, ChangeVoters, NoSpace, PowerLoss, Restore)
"""The nemeses that cannot work with the mount points of `StalledDirectory`, which `EVERY` thus leaves out."""


def choose(
    text: str | None,
    controllers: int,
    brokers: int,
    store: StoreKind | None = None,
    workloads: Collection[Workload] = (),
) -> tuple[str, ...]:
    """Parse `--nemesis`. Without the option, return the default nemeses that can run here.

    Raises OptionError for a nemesis that is unknown or cannot run here.
    """

    def refusal_of(nemesis: type[Nemesis]) -> str | None:
        return nemesis.conflict(store, workloads) or nemesis.refusal(controllers, brokers)

    if text is None or text.strip() == EVERY:
        wanted = [nemesis for nemesis in ALL if text is not None or nemesis.in_default]
        return tuple(
            wanted_nemesis.name
            for wanted_nemesis in wanted
            if wanted_nemesis is not StalledDirectory and not refusal_of(wanted_nemesis)
        )
    names = parse_nemeses(text, [*NEMESES])
    for nemesis in _REPLACE_DIRECTORIES:
        if nemesis.name in names and StalledDirectory.name in names:
            raise OptionError(f"--nemesis {StalledDirectory.name} cannot be combined with {nemesis.name}")
    for name in names:
        refusal = refusal_of(NEMESES[name])
        if refusal is not None:
            raise OptionError(f"--nemesis {name}: {refusal}")
    return names


def refused(controllers: int, brokers: int) -> dict[str, str]:
    """Nemeses that cannot run here, with the reasons."""
    reasons = {name: nemesis.refusal(controllers, brokers) for name, nemesis in NEMESES.items()}
    return {name: reason for name, reason in reasons.items() if reason is not None}
