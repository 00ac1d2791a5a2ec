"""`kraft certificates`: an authority in a folder, and the certificates of nodes and clients."""

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import msgspec
import typer

from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Styled, Table
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, not_found
from kraft.admin.operations.name_patterns import matching
from kraft.admin.operations.units import format_duration, parse_duration_ms
from kraft.credentials.certificate_expiry import WARNING_PERIOD
from kraft.credentials.certificate_folder import (
    AUTHORITY_DAYS,
    CERTIFICATE_DAYS,
    CertificateFolder,
    CertificateFolderError,
    Kind,
    StoredCertificate,
)
from kraft.credentials.certificates import CertifiedKey, Validity
from kraft.credentials.client_forms import java_properties
from kraft.credentials.own_authority import read_own_authority
from kraft.credentials.shared_authority import RolloverProgress, SharedAuthority

noun = Noun()

_FOLDER: Final = Path("certificates")
_MAX_DAYS: Final = 36500
_NODE: Final = "kraft certificates node broker-1 kafka1.example.com 10.0.0.1"
_RELOAD: Final = "Copy each file to its machine. Running nodes load a replaced file without a restart."
_MS: Final = timedelta(milliseconds=1)
_WAIT: Final = timedelta(days=7)
_SPREADS: Final = "The other nodes pick up this step from this node within seconds, and log `rollover.step`."

Folder = Annotated[
    Path, typer.Option("--dir", metavar="FOLDER", help="The directory of the certificate authority (CA)")
]
Days = Annotated[int, typer.Option(metavar="DAYS", min=1, max=_MAX_DAYS, help="How long it is valid")]
OwnAuthority = Annotated[
    Path | None,
    typer.Option(
        "--from", metavar="FILE", help="Use your own CA: its private key and certificate chain, as PEM"
    ),
]


class ShownCertificate(msgspec.Struct, frozen=True):
    """A certificate without its key. `days_left` is negative after the expiry."""

    name: str
    kind: Kind
    hosts: tuple[str, ...]
    expires: str
    days_left: int
    file: str


class _Made(NamedTuple):
    """A new certificate, and the authority if that is new too."""

    folder: CertificateFolder
    issued: StoredCertificate
    new_authorities: Sequence[StoredCertificate]

    @property
    def certificates(self) -> list[StoredCertificate]:
        return [*self.new_authorities, self.issued]

    @property
    def advice(self) -> list[str]:
        return [_key_advice(self.folder), ""] if self.new_authorities else []

    @property
    def store_lines(self) -> list[str]:
        settings = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self.issued.path),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.folder.trust_store),
        }
        return java_properties(settings).splitlines()


class RolloverStep(StrEnum):
    """The steps of a rollover, in their order. `START` lets the nodes of a secure cluster take all three."""

    START = "start"
    TRUST = "trust"
    ISSUE = "issue"
    RETIRE = "retire"


@noun.local("node", task="create a certificate for node {name!r}", changes=True, examples=[_NODE])
async def node(
    session: Invocation,
    name: Annotated[str, typer.Argument(help="The node's name")],
    hosts: Annotated[
        list[str] | None,
        typer.Argument(help="All names and addresses at which clients and nodes reach it (default: NAME)"),
    ] = None,
    days: Days = CERTIFICATE_DAYS,
    folder: Folder = _FOLDER,
) -> None:
    """Create a node's key and certificate, and print the lines for its configuration.

    The first certificate also creates the CA. An earlier certificate of the name is replaced.
    """
    every_host = [host.strip() for text in hosts or [name] for host in text.split(",")]
    made = _issue(session, folder, "node", name, every_host, days)
    if made is None:
        return
    lines = [
        "# For every node; this also turns on TLS between the nodes:",
        *made.store_lines,
        "listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,NODE:SSL,CONTROLLER:SSL",
        "# For a broker whose clients have certificates. For passwords, use SASL_SSL in place of SSL:",
        "listeners=SSL://:9092",
        f"advertised.listeners=SSL://{_bracketed(made.issued.hosts[0].replace('*', name))}:9092",
        "ssl.client.auth=required",
    ]
    _show(session, made.certificates, [*made.advice, *lines])


@noun.local(
    "client",
    task="create a certificate for client {name!r}",
    changes=True,
    examples=["kraft certificates client ann"],
)
async def client(
    session: Invocation,
    name: Annotated[str, typer.Argument(help="The client's name; its principal is User:CN=NAME")],
    days: Days = CERTIFICATE_DAYS,
    folder: Folder = _FOLDER,
) -> None:
    """Create a client's key and certificate for mutual TLS, and print the lines for its configuration.

    The first certificate also creates the CA. An earlier certificate of the name stays valid.
    """
    made = _issue(session, folder, "client", name, (), days)
    if made is None:
        return
    lines = [
        "# For Java's clients and for kraft --command-config:",
        "security.protocol=SSL",
        *made.store_lines,
        "",
        "# For librdkafka and kcat:",
        "security.protocol=SSL",
        f"ssl.key.location={made.issued.path}",
        f"ssl.certificate.location={made.issued.path}",
        f"ssl.ca.location={made.folder.trust_store}",
    ]
    _show(session, made.certificates, [*made.advice, *lines])


@noun.local(
    "authority",
    task="create a certificate authority",
    changes=True,
    examples=["kraft certificates authority --days 7300"],
)
async def authority(
    session: Invocation, days: Days = AUTHORITY_DAYS, own: OwnAuthority = None, folder: Folder = _FOLDER
) -> None:
    """Create a certificate authority (CA). An existing CA is never overwritten."""
    with _opened(folder, must_exist=False, is_preview=session.is_preview) as opened:
        opened.require_no_authority()
        given = read_own_authority(own, opened.now) if own else None
        if not session.proceeds(f"create a certificate authority in {opened.path}", Impact.ADDS):
            return
        made = opened.make_authority(days, given)
    usage = (
        f"A node that creates a cluster with --secure in {opened.path.parent} uses this certificate "
        "authority."
    )
    _show(session, [made], [usage if own and opened.path.name == "certificates" else _key_advice(opened)])


@noun.local("list", task="list the certificates", examples=[_NODE, "kraft certificates list"])
async def list_(session: Invocation, folder: Folder = _FOLDER) -> None:
    """List the CA and its certificates, with their expiry dates."""
    with _opened(folder) as opened:
        problem = opened.date_problem() if opened.authority_key.exists() else None
        if problem:
            session.warn(f"{problem}, see `kraft certificates rollover --help`.")
        plan = _plan(SharedAuthority(opened).progress())
        _show(session, [*opened.authorities(), *opened.issued()], plan)


@noun.local(
    "renew",
    task="renew the certificates",
    changes=True,
    examples=[_NODE, "kraft certificates renew broker-1", "kraft certificates renew --within 60d"],
)
async def renew(
    session: Invocation,
    names: Annotated[
        list[str] | None, typer.Argument(help="Nodes and clients, or patterns (default: all)")
    ] = None,
    within: Annotated[
        str | None, typer.Option(metavar="DURATION", help="Only certificates that expire within this time")
    ] = None,
    days: Annotated[
        int | None,
        typer.Option(
            metavar="DAYS", min=1, max=_MAX_DAYS, help="How long they are valid (default: as before)"
        ),
    ] = None,
    folder: Folder = _FOLDER,
) -> None:
    """Give nodes and clients new keys and certificates. Running nodes need no restart."""
    limit_ms = None if within is None else parse_duration_ms(within)
    with _opened(folder) as opened:
        issued = opened.issued()
        names = matching("certificate", names or (), {stored.name for stored in issued})
        for name in sorted(set(names) - {stored.name for stored in issued}):
            raise not_found(
                "certificate", name, (stored.name for stored in issued), "See `kraft certificates list`."
            )
        due = [
            stored
            for stored in issued
            if (not names or stored.name in names)
            and (limit_ms is None or _time_left(stored).total_seconds() * 1000 <= limit_ms)
        ]
        if due and not session.proceeds(f"renew {', '.join(stored.name for stored in due)}"):
            return
        renewed = [opened.renew(stored, days) for stored in due]
        _warn_of_authority(session, opened, renewed)
    _show(session, renewed, [_RELOAD] if renewed else [], "nothing to renew")


@noun.local(
    "rollover",
    task="rotate the certificate authority",
    changes=True,
    examples=[_NODE, *(f"kraft certificates rollover {step}" for step in ("trust", "issue", "retire"))],
)
async def rollover(
    session: Invocation,
    step: Annotated[RolloverStep, typer.Argument(help="`start`, or the next of the three steps")],
    wait: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="With `start`: the time that clients get before each following step "
            "(default: 7d, or half of the old CA's remaining validity)",
        ),
    ] = None,
    own: OwnAuthority = None,
    folder: Folder = _FOLDER,
) -> None:
    """Rotate the certificate authority (CA) without downtime.

    In a cluster made with --secure, run `start` on one node, with --dir DATA/certificates. The nodes take
    the three steps automatically. Elsewhere, distribute the files after each step.

    `trust` adds a new authority to ca.pem. `issue` renews all certificates with the new authority. `retire`
    removes the old authority from ca.pem.
    """
    if wait is not None and step is not RolloverStep.START:
        raise invalid("--wait belongs to `start`", "Remove the flag.")
    if own is not None and step not in {RolloverStep.START, RolloverStep.TRUST}:
        raise invalid("--from applies only to `start` and `trust`", "Remove the flag.")
    with _opened(folder) as opened:
        given = read_own_authority(own, opened.now) if own else None
        pause = _pause(opened, wait) if step is RolloverStep.START else None
        is_abrupt = step is RolloverStep.RETIRE or pause == timedelta(0)
        task = f"run the step `{step}` in {opened.path}"
        if pause is not None:
            when = f"after {format_duration(pause // _MS)}" if pause else "at once"
            task = f"replace the cluster's certificate authority {when}"
        if not session.proceeds(task, Impact.DESTROYS if is_abrupt else Impact.ALTERS):
            return
        taken = RolloverStep.TRUST if step is RolloverStep.START else step
        changed = _take(taken, opened, given)
        if _is_of_node(opened):
            advice = _advice_in_cluster(taken, opened, SharedAuthority(opened).note_command(taken, pause))
        else:
            advice = _advice(taken, opened)
    _show(session, changed, advice, "all certificates are from the new certificate authority")


def _is_of_node(folder: CertificateFolder) -> bool:
    """Whether a node of a cluster made with --secure keeps the folder."""
    from kraft.server.config.start import MEMBERSHIP_FILE, identity_exists

    return any(
        identity_exists(path.parent / MEMBERSHIP_FILE) for path in (folder.path, folder.path.resolve())
    )


def _pause(folder: CertificateFolder, wait: str | None) -> timedelta:
    """The time between the steps that the nodes take. No client works with an invalid authority anyway."""
    if not _is_of_node(folder):
        raise invalid(
            f"{folder.path} is not the folder of a node that was started with --secure",
            "Pass --dir DATA/certificates on such a node, or run the steps `trust`, `issue` and `retire`.",
        )
    validity = Validity.of(folder.issuing_chain())
    left = validity.end - folder.now if validity.covers(folder.now) else timedelta(0)
    if wait is None:
        return min(_WAIT, left / 2)
    if (wait_ms := parse_duration_ms(wait)) > left // _MS:
        raise invalid(
            f"--wait {wait}: the current certificate authority expires too soon for this wait", "Wait less."
        )
    return wait_ms * _MS


def _take(step: RolloverStep, folder: CertificateFolder, own: CertifiedKey | None) -> list[StoredCertificate]:
    if step is RolloverStep.TRUST:
        return [folder.trust_next_authority(own=own)]
    return (
        folder.issue_by_next_authority() if step is RolloverStep.ISSUE else [folder.retire_old_authorities()]
    )


def _advice(step: RolloverStep, folder: CertificateFolder) -> list[str]:
    everywhere = f"Copy {folder.trust_store} to every node and client"
    if step is RolloverStep.TRUST:
        return [f"{everywhere}, and restart the clients.", "Then run the step `issue`."]
    if step is RolloverStep.ISSUE:
        return [_RELOAD, "When all have their new files, run the step `retire`."]
    return [f"{everywhere}. They then refuse the certificates of the old authority."]


def _advice_in_cluster(
    step: RolloverStep, folder: CertificateFolder, progress: RolloverProgress
) -> list[str]:
    copy = f"Copy {folder.trust_store} to every client"
    if step is RolloverStep.TRUST:
        rest = _plan(progress) or ["Then run the step `issue`."]
        return [_SPREADS, f"{copy}, and restart the clients.", *rest]
    if step is RolloverStep.ISSUE:
        return [_SPREADS, *(_plan(progress) or ["Then run the step `retire`."])]
    return [_SPREADS, f"{copy}, so that the clients refuse the old authority."]


def _plan(progress: RolloverProgress) -> list[str]:
    """The steps that the nodes will take by themselves."""
    first, second = (
        f"{datetime.fromtimestamp(moment, UTC):%Y-%m-%d %H:%M} UTC"
        for moment in (progress.due, progress.due + progress.wait)
    )
    retire = "the nodes trust only the new authority. Copy their join-token again then."
    if progress.next_step == "issue":
        issue = (
            f"From {first}, the nodes present certificates from the new authority, which clients must trust."
        )
        return [issue, f"From {second}, {retire}"]
    return [f"From {first}, {retire}"] if progress.next_step else []


@contextlib.contextmanager
def _opened(path: Path, *, must_exist: bool = True, is_preview: bool = False) -> Iterator[CertificateFolder]:
    folder = CertificateFolder(path.absolute(), datetime.now(UTC))
    if must_exist and not folder.has_authority:
        raise OperationError(
            FailureKind.NOT_FOUND,
            f"{folder.path} has no certificate authority",
            "Name the folder with --dir, or begin with `kraft certificates node`.",
        )
    try:
        with contextlib.nullcontext() if is_preview else folder.locked():  # locking makes the folder
            yield folder
    except CertificateFolderError as error:
        raise OperationError(FailureKind.CONFLICT, str(error)) from None
    except ValueError as error:
        raise invalid(str(error), "") from None


def _issue(
    session: Invocation, path: Path, kind: Kind, name: str, hosts: Sequence[str], days: int
) -> _Made | None:
    """The new certificate, or None in a preview."""
    with _opened(path, must_exist=False, is_preview=session.is_preview) as folder:
        if not session.proceeds(f"write {folder.key_store(kind, name)}"):
            return None
        is_first = not folder.has_authority
        issued = folder.issue(kind, name, hosts, days)
        _warn_of_authority(session, folder, [issued])
        return _Made(folder, issued, folder.authorities() if is_first else ())


def _key_advice(folder: CertificateFolder) -> str:
    return f"Keep {folder.authority_key} secret, and off the nodes: it issues certificates for any name."


def _warn_of_authority(
    session: Invocation, folder: CertificateFolder, made: Iterable[StoredCertificate]
) -> None:
    if {certificate.expires for certificate in made} & {
        authority.expires for authority in folder.authorities()
    }:
        session.warn(
            "a certificate expires when its certificate authority does. "
            "See `kraft certificates rollover --help`."
        )


def _bracketed(host: str) -> str:
    return f"[{host.strip('[]')}]" if ":" in host else host


def _time_left(stored: StoredCertificate) -> timedelta:
    return stored.expires - datetime.now(UTC)


def _show(
    session: Invocation, stored: Sequence[StoredCertificate], advice: Sequence[str] = (), empty: str = ""
) -> None:
    shown = [
        ShownCertificate(
            certificate.name,
            certificate.kind,
            certificate.hosts,
            f"{certificate.expires:%Y-%m-%dT%H:%M:%SZ}",
            _time_left(certificate).days,
            str(certificate.path),
        )
        for certificate in stored
    ]
    rows = (
        (
            certificate.name,
            certificate.kind,
            certificate.expires[:10],
            _days_cell(certificate, source),
            ",".join(certificate.hosts) or None,
            certificate.file,
        )
        for certificate, source in zip(shown, stored, strict=True)
    )
    blocks: list[Block] = [Table(("name", "kind", "expires", "days left", "hosts", "file"), rows, empty)]
    blocks += ["", *advice] if advice else []
    session.show({"certificates": shown}, lambda: blocks, (certificate.name for certificate in shown))


def _days_cell(shown: ShownCertificate, stored: StoredCertificate) -> Styled:
    if stored.certificate.not_valid_before_utc > datetime.now(UTC):
        return Styled("not valid yet", "bold red", is_quantity=True)
    if shown.days_left < 0:
        return Styled("expired", "bold red", is_quantity=True)
    style = "yellow" if shown.days_left < WARNING_PERIOD.days else ""
    return Styled(f"{shown.days_left:,}", style, is_quantity=True)
