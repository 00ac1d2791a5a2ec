"""Gets a broker its seat in ZooKeeper, and stays registered there while the broker runs.

    /kraft-node-cluster          the roll
    /kraft-node-cluster/lock     ephemeral; held for each decision
    /kraft-node-cluster/TOKEN    ephemeral; one for each process
    /kraft-node                  ephemeral; the claim of a single broker before 0.20.0, which is empty

A chroot becomes a suffix of the first step, since nobody creates the chroot's znode.
"""

import os
import secrets
import socket
import sys
import threading
import time
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.image.zookeeper.seating import Broker, Roll, Seat, Wait, has_rival, seat_of, with_seat
from cli.image.zookeeper.session import Session, Silence, first_session, parse_connect
from kraft.process.printable import printable
from kraft.server.config import Address, ConfigError
from kraft.system import IS_LINUX, posix

_START_SECONDS: Final = 18.0
"""The wait for a ZooKeeper that is still starting; Kafka's `zookeeper.connection.timeout.ms`."""
_SESSION_MS: Final = 4000
_CONFLICT_SECONDS: Final = 12.0
"""A dead broker's session outlives its connection by up to three ticks of ZooKeeper, of 2 or 3 s each."""
_FOLLOW_SECONDS: Final = 1.0
_PAUSE: Final = 0.25
_RETRY_SECONDS: Final = 0.5
_FOUNDING_SECONDS: Final = 2.0
"""A new broker's wait at an empty ZooKeeper, in which running brokers notice the loss and register again."""
_REPORT_AFTER: Final = 10.0
_REPORT_INTERVAL: Final = 60.0
_LOCK: Final = "lock"
_WITHOUT_ZOOKEEPER: Final = (
    "Start ZooKeeper, or list the brokers in KAFKA_CONTROLLER_QUORUM_VOTERS, as docs/containers.md shows. "
    "For a single broker, set KAFKA_CONTROLLER_QUORUM_STANDALONE=true."
)


def root_of(chroot: str, name: str = "/kraft-node-cluster") -> str:
    """The znode of a chroot's cluster."""
    return name + chroot.replace("/", "-")


class Meeting:
    """One process's part in the meeting. Call `connect`, `take_seat` and `stay`, and `leave` at the end."""

    def __init__(self, connect: str, has_records: Callable[[], bool]) -> None:
        self._connect = connect
        self._has_records = has_records
        self._serves_since: float | None = None
        self._servers, self._chroot = parse_connect(connect)
        self._root = root_of(self._chroot)
        self._old_claim = root_of(self._chroot, "/kraft-node")
        self._token = secrets.token_hex(8)
        self._has_left = threading.Event()
        self._is_first = False
        self._others: dict[str, Broker] = {}
        """The other registered brokers of this broker's cluster, by the names of their znodes."""
        self.session: Session | None = None

    def other_addresses(self) -> tuple[Address, ...]:
        """Where the other brokers run now. Any thread may call this.

        Containers may all come back with new addresses. The first to start then knows no current one.
        """
        return tuple(sorted(broker.address for broker in self._others.values()))

    @property
    def shares_network(self) -> bool:
        """Whether all brokers have this machine's addresses, as on the host's network."""
        return self.session.is_local if self.session else all(server.is_loopback for server in self._servers)

    def connect(self, *, is_new: bool) -> None:
        """Wait for a session. Raises ConfigError if the broker cannot do without ZooKeeper."""
        self._is_first = self._claim_loopback()
        deadline = time.monotonic() + _START_SECONDS
        while isinstance(outcome := first_session(self._servers, _SESSION_MS), Silence):
            may_do_without = self._is_first and (outcome is Silence.NOT_IN_CONTAINER or not is_new)
            is_late = time.monotonic() > deadline
            if may_do_without and (is_late or outcome is not Silence.NO_RESPONSE):
                return
            if is_late:
                raise self._silence_error(outcome)
            time.sleep(_PAUSE)
        self.session = outcome

    def take_seat(self, own: Broker, draft: Seat, *, is_new: bool) -> Seat:
        """Wait for the broker's seat. `draft` is the cluster that it would found. Raises ConfigError."""
        deadline = time.monotonic() + _START_SECONDS
        while self.session is not None:
            try:
                return self._wait_for_seat(self.session, own, draft)
            except OSError as error:
                self.session.close()
                self.session = None
                if is_new and time.monotonic() > deadline:
                    raise ConfigError(
                        f"the ZooKeeper at {self._connect} fails: {error}. {_WITHOUT_ZOOKEEPER}"
                    ) from None
                if time.monotonic() <= deadline:
                    time.sleep(_PAUSE)
                    self.connect(is_new=is_new)
        seat = seat_of(own, (), Roll(), draft, _responds)
        assert isinstance(seat, Seat), "nothing is known that the broker could wait for"
        return seat

    def stay(self, own: Broker, on_conflict: Callable[[ConfigError], None]) -> None:
        """Keep the broker registered, on a thread. A later session may find a conflict."""
        self._serves_since = self._serves_since or time.time()
        threading.Thread(target=self._hold, args=(own, on_conflict), name="zookeeper", daemon=True).start()

    def leave(self) -> None:
        """End the session, so that the broker's next start need not wait until the session expires."""
        self._has_left.set()
        if (session := self.session) is not None:
            session.close()

    def _hold(self, own: Broker, on_conflict: Callable[[ConfigError], None]) -> None:
        while not self._has_left.is_set():
            session = self.session or first_session(self._servers, _SESSION_MS)
            if isinstance(session, Session):
                try:
                    if self.session is None:
                        self.session = session
                        self._wait_for_seat(session, own, None)
                    self._keep_alive(session, own)
                except OSError:
                    session.close()
                except ConfigError as error:
                    on_conflict(error)
                    return
            self.session = None
            self._has_left.wait(_RETRY_SECONDS)

    def _keep_alive(self, session: Session, own: Broker) -> None:
        """Repeat the claims, whose holder may have ended, and follow the other brokers.

        Raises OSError, and ConfigError if another cluster prevails.
        """
        while True:
            session.create(self._old_claim, b"cluster", is_ephemeral=True)
            self._is_first = self._claim_loopback()
            registered = self._others
            with suppress(ConfigError):  # a foreign znode does not stop a broker that has its seat
                registered = self._registered(session, known=self._others)
            self._others = {
                name: broker
                for name, broker in registered.items()
                if broker.seat and not has_rival(own, [broker])
            }
            if has_rival(own, registered.values()):
                self._wait_for_seat(session, own, None)
            if self._has_left.wait(_FOLLOW_SECONDS):
                return

    def _wait_for_seat(self, session: Session, own: Broker, draft: Seat | None) -> Seat:
        """Raises ConfigError, OSError."""
        report_at = time.monotonic() + _REPORT_AFTER
        fail_at = inf
        founds_at = time.monotonic() + _FOUNDING_SECONDS
        while isinstance(outcome := self._decide(session, own, draft, founds_at), Wait):
            now = time.monotonic()
            fail_at = min(fail_at, now + _CONFLICT_SECONDS) if outcome.is_conflict else inf
            line = f"zookeeper.connect={self._connect}: {outcome.reason}."
            if now > fail_at:
                raise ConfigError(line)
            if now > report_at and not outcome.is_conflict:
                report_at = now + _REPORT_INTERVAL
                print(printable(f"warning: this broker waits for its cluster. {line}"), file=sys.stderr)
            time.sleep(_PAUSE)
        return outcome

    def _decide(self, session: Session, own: Broker, draft: Seat | None, founds_at: float) -> Seat | Wait:
        """Decide under the lock. A session that has lost the lock has expired, and so writes nothing."""
        if session.children(f"{self._chroot}/brokers/ids") or session.read(self._old_claim) == b"":
            reason = "a broker of Apache Kafka or of an older image runs. Give all brokers the same image"
            return Wait(reason, is_conflict=True)
        session.create(self._root, msgspec.json.encode(Roll()), is_ephemeral=False)
        lock = f"{self._root}/{_LOCK}"
        entry = f"{self._root}/{self._token}"
        deadline = time.monotonic() + _REPORT_AFTER
        while not session.create(lock, is_ephemeral=True):
            if time.monotonic() > deadline:
                return Wait(f"another broker holds the znode {lock}. Check whether that broker hangs")
            time.sleep(_PAUSE / 10)
        roll = self._decoded(session.read(self._root) or b"{}", Roll)
        others = list(self._registered(session, known={}).values())
        self._is_first = self._claim_loopback()
        draft = draft if self._is_first and (roll.origin or time.monotonic() >= founds_at) else None
        is_contested = has_rival(own, others)
        # Only a contest is worth a search of the disk. The rival then waits until this entry is renewed.
        own = replace(own, has_records=is_contested and self._has_records(), serves_since=self._serves_since)
        outcome = self._unreachable(session, own, others) or seat_of(own, others, roll, draft, _responds)
        if isinstance(outcome, Seat):
            session.write(self._root, msgspec.json.encode(with_seat(roll, own, outcome, others)))
            self._serves_since = self._serves_since or time.time()
            seat = replace(outcome, others=())
            own = replace(own, node_id=outcome.node_id, seat=seat, serves_since=self._serves_since)
        session.delete(entry)
        if isinstance(outcome, Seat) or own.seat is None or is_contested:
            session.create(entry, msgspec.json.encode(own), is_ephemeral=True)
        session.delete(lock)
        return outcome

    def _registered(self, session: Session, known: Mapping[str, Broker]) -> dict[str, Broker]:
        """The other brokers. Those that are `known` are not read again. Raises ConfigError, OSError."""
        brokers = {}
        for name in sorted(set(session.children(self._root)) - {_LOCK, self._token}):
            if name in known:
                brokers[name] = known[name]
            elif entry := session.read(f"{self._root}/{name}"):
                brokers[name] = self._decoded(entry, Broker)
        return brokers

    def _decoded[Stored: (Roll, Broker)](self, data: bytes, kind: type[Stored]) -> Stored:
        try:
            return msgspec.json.decode(data, type=kind)
        except msgspec.DecodeError:
            reason = f"the znode {self._root} has foreign data. Remove the znode"
            raise ConfigError(f"zookeeper.connect={self._connect}: {reason}.") from None

    def _unreachable(self, session: Session, own: Broker, others: list[Broker]) -> Wait | None:
        """The conflict if brokers in separate containers would look for each other on loopback."""
        brokers = [own, *(broker for broker in others if broker.seat is not None)]
        if session.is_local or len(brokers) == 1 or any(broker.alone_because for broker in brokers):
            return None
        if not any(broker.address.is_loopback for broker in brokers):
            return None
        reason = (
            "another broker runs, and an inter-broker listener is at localhost, which no other container "
            "reaches. Advertise each container's name in the listener of KAFKA_INTER_BROKER_LISTENER_NAME"
        )
        return Wait(reason, is_conflict=True)

    def _claim_loopback(self) -> bool:
        """False if ZooKeeper is on loopback, and another broker has claimed it.

        Such a ZooKeeper may never start, so one broker may do without it. All its brokers share a network
        namespace, and with it the names of abstract sockets.
        """
        if self._is_first or not IS_LINUX or not all(server.is_loopback for server in self._servers):
            return True
        cluster = f"{min(server.port for server in self._servers)}{self._chroot}"
        with posix.socket.socket(posix.socket.AF_UNIX) as claim, suppress(OSError):
            claim.bind(f"\0kraft-node-zookeeper-{zlib.crc32(os.fsencode(cluster))}")
            claim.detach()  # stays bound until the process ends
            return True
        return False

    def _silence_error(self, silence: Silence) -> ConfigError:
        cause = " (its host name is unknown)" if silence is Silence.NO_HOST else ""
        effect = "this new node cannot tell whether there are further brokers"
        if not self._is_first:
            effect = "this node cannot meet the other broker on this machine"
        return ConfigError(
            f"the ZooKeeper at {self._connect} does not respond{cause}, so {effect}. {_WITHOUT_ZOOKEEPER}"
        )


def _responds(address: Address) -> bool:
    try:
        socket.create_connection(address, _PAUSE).close()
    except OSError, UnicodeError:
        return False
    return True
