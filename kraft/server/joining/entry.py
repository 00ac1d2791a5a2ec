"""Founds or joins a cluster at a node's first start, and reads the membership at each later start.

Nothing is stored before all checks have passed and the cluster has admitted the node. The membership file is
written last, so an interrupted first start is simply repeated.
"""

import os
import secrets
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from kraft.credentials.private_files import PRIVATE
from kraft.process.events import Events, configure_logging
from kraft.process.random_ids import random_id
from kraft.server.config import Address, ConfigError, NodeConfig, Role
from kraft.server.config.sources import IMAGE_ROOT
from kraft.server.config.start import JOIN_VARIABLE, MEMBERSHIP_FILE, Start, StartFlags
from kraft.server.config.values import Secret, parse_address
from kraft.server.data_directories import check_stays_secure, derived_cluster_id, locked_directories
from kraft.server.joining.applicant import NoClusterYet, apply, check_ports
from kraft.server.joining.declaration import Declaration, read_declaration
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import Application, Granted, fingerprints
from kraft.server.joining.former_cluster import check_nobody_calls
from kraft.server.joining.former_data import check_may_found, owner_of
from kraft.server.joining.membership import ClusterSecrets, MembershipFile, read_membership, write_membership
from kraft.server.joining.own_host import choose_host, is_guess, present_host
from kraft.server.joining.renaming import check_consent, has_changed_unasked, is_copy, is_same_host, separated
from kraft.server.joining.secure_layout import SecureLayout
from kraft.server.joining.settings import ROLES, SECRET_KEYS, STANDALONE, given_roles, member_config
from kraft.server.joining.tokens import (
    PREFIX,
    SECRET_BYTES,
    TOKEN_FILE,
    JoinToken,
    parse_token,
    read_token,
)
from kraft.system import loops
from kraft.system.files import has_mode
from logstore.checkpoints import MetaProperties
from metadata.configs.join_keys import ADMIN_PASSWORD, AUTHORITY_FILES, COPIED_FROM, JOIN_NODES, JOIN_SECRET
from metadata.configs.restore_keys import RESTORE_URL

if TYPE_CHECKING:
    from kraft.server.joining.secure_files import SecureFiles

FIRST_ID: Final = 1
ADDRESS_POLL: Final = 0.5
_GIVE_HOST: Final = "If other machines cannot reach this host, restart the node with --host."
_LAST_PORT: Final = 65534


def stored_config(start: Start) -> NodeConfig | None:
    """The configuration of a member, for a command without `--init` and `--join`. Changes nothing.

    None for any other node, and after an `--init` that has never served. Raises ConfigError, JoinError.
    """
    stored = read_membership(start.directory)
    if stored is None or (stored.is_founder and not stored.has_served):
        return None
    return _config_of(start, stored, start.host or present_host(stored.host, stored.others) or stored.host)


def enter(start: Start, check: Callable[[NodeConfig], object] | None = None) -> NodeConfig | None:
    """The configuration with which a member runs, or None as in `stored_config`.

    `check` may refuse a first start, before anything is stored. Raises ConfigError, JoinError, FormatError.
    """
    _check_flags(start.flags)
    stored = read_membership(start.directory)
    declared = read_declaration(start)
    if not (start.flags.init or start.has_token or declared.secret or stored_config(start)):
        _check_secure_keys(start, declared, is_secure=False)
        return None
    configure_logging(start.process.log_format)
    try:
        if stored is None:
            token = _token_of(start, declared)
            stored = _first_start(start, declared, token, check)
            host = start.host or _awaited_host(start, stored)
        else:
            host = start.host or _awaited_host(start, stored)
            token = _readable_token(start, declared)
            stored = _restart(start, declared, token, stored, host)
    except OSError as error:
        raise JoinError(
            f"cannot write to {start.directory}: {error.strerror}. Check its permissions and its disk."
        ) from None
    config = _config_of(start, stored, host)
    if stored.is_secure:
        _secure_files(start).provide(config)
    warnings = (*config.warnings, *_warnings(start, declared, stored), *_copy_warnings(declared, config))
    is_single = stored.is_founder and _is_set_up_single(start, token)
    return replace(config, warnings=warnings, is_set_up_single=is_single)


def _copy_warnings(declared: Declaration, config: NodeConfig) -> Iterator[str]:
    if is_same_host(declared.copied_from, config.network.advertised_node_listener.host):
        yield (
            f"{COPIED_FROM} has no effect, because this node still advertises {declared.copied_from}. "
            "If the data is a copy, it connects to the original's nodes. Give the copy another --host."
        )


def _is_set_up_single(start: Start, token: JoinToken | None) -> bool:
    """Whether the user has said that the cluster has no other node."""
    is_only_node_of_token = token is not None and token.may_found and len(token.addresses) == 1
    return is_only_node_of_token or start.text(STANDALONE).lower() == "true"


def _note_founding() -> None:
    """A node that has lost its disk starts in the same way, and nothing tells the two cases apart."""
    Events("join").info("join.founded", reason="this node creates a new, empty cluster")


def _warnings(start: Start, declared: Declaration, stored: MembershipFile) -> Iterator[str]:
    """Name each declared credential that the data overrules, and each secret that others can read."""
    if declared.admin_password and stored.secrets.admin_password not in {"", declared.admin_password}:
        yield (
            f"{ADMIN_PASSWORD} applies only to a new cluster, and this cluster was created with a different "
            f"password. Log in with the files in {start.directory}/clients, and change the password with "
            "`kraft users`."
        )
    layout = SecureLayout(start.directory)
    if declared.authority_files and not _secure_files(start).trusts(declared.authority_files):
        yield (
            f"{AUTHORITY_FILES} applies only to a new cluster, and this cluster has a different certificate "
            f"authority. Give clients {layout.trust_store}, or see `kraft certificates rollover --help`."
        )
    private = (Path(start.directory, MEMBERSHIP_FILE), layout.certificates / "ca.key", layout.key_store)
    if exposed := [str(path) for path in private if path.exists() and not has_mode(path, PRIVATE)]:
        yield f"the secrets in {', '.join(exposed)} should have mode 600. Run chmod."


def _check_secure_keys(start: Start, declared: Declaration, *, is_secure: bool) -> None:
    if not is_secure and (declared.admin_password or declared.authority_files):
        key = ADMIN_PASSWORD if declared.admin_password else AUTHORITY_FILES
        raise start.mistake(
            key, "has no effect in a cluster without --secure. Add the flag, or remove the setting"
        )


def _secure_files(start: Start) -> SecureFiles:
    from kraft.server.joining import secure_files  # loads X.509, which a plain member does not need

    return secure_files.SecureFiles(start.directory)


def _check_flags(flags: StartFlags) -> None:
    if flags.port is not None and not 0 < flags.port <= _LAST_PORT:
        raise ConfigError(
            f"--port {flags.port}: the node needs this port and the next. Use 1 to {_LAST_PORT}."
        )
    if flags.host is None:
        return
    address = Address(flags.host.removeprefix("[").removesuffix("]"), 1)
    try:
        parse_address(str(address))
        is_valid = address.host.count(":") != 1 and not set(address.host) & set(" ,/@")
    except ValueError:
        is_valid = False
    if address.is_wildcard or not is_valid:
        raise ConfigError(
            f"--host {flags.host!r}: other nodes cannot connect to this. Give a name or an address."
        )


def _awaited_host(start: Start, stored: MembershipFile) -> str:
    """The host of a member without `--host`. Waits while the machine has no network, as before DHCP."""
    events = Events("join")
    host = present_host(stored.host, stored.others)
    if not stored.has_served:  # the first start goes on
        return host or stored.host
    if IMAGE_ROOT in start.machine.environment and not stored.others:
        return host or choose_host(())  # an engine sets up the network before the start
    if host is None:
        events.warning(
            "join.waits_for_address",
            reason=f"this machine has lost the address {stored.host}, and has no route to other machines",
            advice="Bring the network up, or give --host.",
        )
    while host is None:
        time.sleep(ADDRESS_POLL)
        host = present_host(stored.host, stored.others)
    return host


def _config_of(start: Start, stored: MembershipFile, host: str) -> NodeConfig:
    config = member_config(start, replace(stored, host=host))
    if config.node_id != stored.node_id:
        raise start.mistake(
            "node.id", f"{start.directory} belongs to node {stored.node_id}. Remove the setting"
        )
    if config.cluster.cluster_id != stored.cluster_id:
        raise start.mistake(
            "cluster.id", f"this node belongs to cluster {stored.cluster_id}. Remove the setting"
        )
    former = config.network.advertised_node_listener._replace(host=stored.host)
    return replace(config, former_address=former if stored.has_served else None, anchor=stored.anchor)


def _token_of(start: Start, declared: Declaration) -> JoinToken | None:
    if declared.secret:
        return declared.token(is_secure=start.flags.secure)
    if start.flags.join is not None:
        return read_token(start.flags.join)
    text = start.join_variable
    if text and PREFIX not in text and os.path.isfile(text):
        return read_token(text)
    return parse_token(text, JOIN_VARIABLE) if text else None


def _readable_token(start: Start, declared: Declaration) -> JoinToken | None:
    try:
        return _token_of(start, declared)
    except JoinError:
        return None


def _other_cluster(directory: str, cluster_id: str, token: JoinToken) -> JoinError:
    source = JOIN_SECRET if token.is_declared else "the join token"
    own_token = Path(directory, TOKEN_FILE)
    former = f"use the token in {own_token}" if own_token.exists() else "use that cluster's token"
    return JoinError(
        f"{directory}: belongs to cluster {cluster_id}, and {source} is for cluster {token.cluster_id}. "
        f"To keep the data, set cluster.id={cluster_id} on all nodes, or "
        f"{'restore the former secret' if token.is_declared else former}. "
        "To discard the data, use an empty directory."
    )


def _restart(
    start: Start, declared: Declaration, token: JoinToken | None, stored: MembershipFile, own_host: str
) -> MembershipFile:
    """A member needs no token. A token that can be read must fit the data, and adds its addresses."""
    flags = start.flags
    directory = start.directory
    if flags.init and not stored.is_founder and not (start.has_token or declared.secret):
        raise JoinError(
            f"{directory}: has joined cluster {stored.cluster_id} as node {stored.node_id}, "
            "and cannot create another cluster. Start the node with --join, or use an empty directory."
        )
    if flags.secure and not stored.is_secure:
        raise JoinError(
            f"{directory}: cluster {stored.cluster_id} was created without --secure. Remove the flag; "
            "docs/security.md shows how to secure a running cluster."
        )
    _check_secure_keys(start, declared, is_secure=stored.is_secure)
    host = _config_of(start, stored, own_host).network.advertised_node_listener.host
    check_consent(stored, host, declared, directory)
    if is_copy(stored, host, declared):
        stored = _as_copy(start, stored)
    if token is not None and stored.cluster_id not in {token.cluster_id, declared.cluster_id}:
        raise _other_cluster(directory, stored.cluster_id, token)
    if stored.has_served:
        _warn_of_restored_data(start, declared, stored, host, token)
    if token is None:
        return stored
    if token.cluster_id != stored.cluster_id:
        Events("join").warning(
            "join.token_ignored",
            reason=(
                f"the join token is for cluster {token.cluster_id}, and cannot be used to join this cluster"
            ),
            advice=f"Replace it with {Path(directory, TOKEN_FILE)}.",
        )
        return stored
    # All nodes that this node knows may have been replaced while it was down.
    others = tuple(dict.fromkeys((*stored.others, *token.addresses))) if stored.others else ()
    return replace(stored, others=others)


def _warn_of_restored_data(
    start: Start, declared: Declaration, stored: MembershipFile, host: str, token: JoinToken | None
) -> None:
    """Warn of each start that looks the same with a copy or an early snapshot of the data."""
    if has_changed_unasked(stored, host, declared):
        advice = (
            "If the data is a copy, stop the node, because it takes its original's place in the cluster and "
            f"in the bucket. Start a fresh copy with {COPIED_FROM}={stored.host}."
        )
        advice = advice if start.host else f"{_GIVE_HOST} {advice}"
        Events("join").warning("join.host_changed", previous=stored.host, host=host, advice=advice)
    if not stored.others and not _is_set_up_single(start, token):
        Events("join").warning(
            "join.alone",
            reason="this node knows no other node, and serves as the whole cluster",
            advice=f"Join another node, or set {STANDALONE}=true. If this node was restored from a snapshot "
            "from before others joined, stop it, move its directories away, and start it with --join.",
        )


def _as_copy(start: Start, original: MembershipFile) -> MembershipFile:
    """Raises ConfigError if a given secret would open the links to the original."""
    copy = separated(original)
    cluster = member_config(start, copy).cluster
    if Secret(original.secrets.link_secret) in (cluster.secret, cluster.previous_secret):
        raise start.mistake(COPIED_FROM, "the copy has the original's cluster.secret. Give it another one")
    Events("join").warning(
        "join.copied",
        original=original.host,
        advice="The original's nodes will reject this copy. Give it neither their secret nor their bucket.",
    )
    return copy


# -- the first start ------------------------------------------------------------------------------


def _first_start(
    start: Start, declared: Declaration, token: JoinToken | None, check: Callable[[NodeConfig], object] | None
) -> MembershipFile:
    if token is not None and not declared.is_named_by(token):
        raise JoinError(
            f"the join token names {token.addresses[0].host}, and none of {JOIN_NODES}, such as "
            f"{declared.nodes[0].host}. Use a token with the names of this deployment."
        )
    if token is not None and start.flags.secure and not token.is_secure:
        raise JoinError("--secure: the join token is for a cluster without security. Remove the flag.")
    own = ClusterSecrets(
        link_secret=secrets.token_hex(SECRET_BYTES),
        token_key=secrets.token_bytes(SECRET_BYTES),
        first_token=secrets.token_bytes(SECRET_BYTES) if token is None else token.secret,
    )
    owner = owner_of(start.log_dirs, start.directory)
    given_id = start.node_id
    given_host = start.host or (None if token else start.loopback_host)
    if given_id is not None:
        node_id = given_id
    elif owner:
        node_id = owner.node_id
    else:
        node_id = FIRST_ID
    if token:
        cluster_id = token.cluster_id
    elif owner:
        cluster_id = owner.cluster_id
    else:
        cluster_id = random_id()
    draft = MembershipFile(
        node_id=node_id,
        cluster_id=cluster_id,
        secrets=own,
        host=given_host or choose_host(token.addresses if token else ()),
        is_secure=start.flags.secure if token is None else token.is_secure,
        is_founder=True,
        keeps_defaults=False,
        roles=given_roles(start) or tuple(Role),
    )
    if token is None:
        _check_may_vote(start, draft)
    config = member_config(start, draft)
    _check_owner(start, config, owner, token)
    _check_secure_keys(start, declared, is_secure=draft.is_secure)
    if draft.is_secure:
        _secure_files(start).check_hosts(config)
    else:
        check_stays_secure(config, is_first_start=True)
    if check is not None:
        check(config)
    if token is None:
        loops.run(check_ports(config.network))
        founded = _found(start, declared, config, draft, owner)
        if given_host is None and is_guess(founded.host):
            Events("join").warning("join.host_guessed", host=founded.host, advice=_GIVE_HOST)
        if owner is None and not start.text(RESTORE_URL):
            _note_founding()
        return founded
    wanted = None if given_id is None and owner is None else config.node_id
    application = Application(
        address=config.network.advertised_node_listener,
        attempt=secrets.token_hex(16),
        node_id=wanted,
        has_data=owner is not None,
        is_only_controller=not config.is_broker,
    )
    result = loops.run(apply(token, application, config.network, is_replica=start.flags.init))
    if isinstance(result, NoClusterYet):
        _check_may_vote(start, draft)
        founded = _found(start, declared, config, draft, owner)
        if owner is None and not start.text(RESTORE_URL) and len(token.addresses) == 1:
            _note_founding()
        return founded
    return _join(start, draft, token, result)


def _check_may_vote(start: Start, founder: MembershipFile) -> None:
    if Role.CONTROLLER not in founder.roles:
        advice = "Start a controller with --init, and this node with --join"
        raise start.mistake(ROLES, f"only a controller can create a cluster. {advice}")


def _check_owner(
    start: Start, config: NodeConfig, owner: MetaProperties | None, token: JoinToken | None
) -> None:
    if owner is not None and token is not None and owner.cluster_id != token.cluster_id:
        raise _other_cluster(start.directory, owner.cluster_id, token)
    if owner is not None and owner.node_id != config.node_id:
        raise start.mistake("node.id", f"the directories belong to node {owner.node_id}. Remove the setting")
    known = token or owner
    if known is not None and known.cluster_id != config.cluster.cluster_id:
        raise start.mistake("cluster.id", f"the cluster has the id {known.cluster_id}. Remove the setting")


def _found(
    start: Start,
    declared: Declaration,
    config: NodeConfig,
    draft: MembershipFile,
    owner: MetaProperties | None,
) -> MembershipFile:
    authority = _secure_files(start).read_authority(declared.authority_files) if draft.is_secure else None
    if owner is None and SECRET_KEYS.isdisjoint(start.given):  # nodes with that secret may wait already
        loops.run(check_nobody_calls(config.network.node_listener))
    cluster_id = config.cluster.cluster_id or draft.cluster_id
    is_free = owner is None and "cluster.id" not in start.given and not (start.has_token or declared.secret)
    if is_free and not SECRET_KEYS.isdisjoint(start.given):
        cluster_id = derived_cluster_id(config.cluster.secret)  # as any other node with this secret does
    password = (declared.admin_password or secrets.token_hex(16)) if draft.is_secure else ""
    own = replace(draft.secrets, link_secret=config.cluster.secret.reveal().decode(), admin_password=password)
    membership = replace(draft, node_id=config.node_id, cluster_id=cluster_id, secrets=own)
    with locked_directories([start.directory]):
        check_may_found(config, has_secret=not SECRET_KEYS.isdisjoint(start.given), is_secure=draft.is_secure)
        if membership.is_secure:
            _secure_files(start).found(password, authority)
        write_membership(start.directory, membership)
    return membership


def _join(start: Start, draft: MembershipFile, token: JoinToken, granted: Granted) -> MembershipFile:
    authority = granted.authority
    if token.is_declared and token.is_secure != (authority is not None):
        raise JoinError(
            "cannot join: this node and its cluster differ in --secure. Use the flag on all nodes or on none."
        )
    if token.is_secure != (authority is not None) or (
        authority is not None and token.authority not in {"", *fingerprints(authority.trusted)}
    ):
        raise JoinError(
            "cannot join: the cluster's authority is not the one that the join token names. "
            "Copy the file join-token from a running node again."
        )
    membership = replace(
        draft,
        node_id=granted.node_id,
        secrets=granted.secrets,
        others=granted.nodes,
        is_founder=False,
        keeps_defaults=granted.keeps_defaults,
        restore=granted.restore,
    )
    with locked_directories([start.directory]):
        if authority is not None:
            _secure_files(start).adopt(authority)
        write_membership(start.directory, membership)
    return membership
