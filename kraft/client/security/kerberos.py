"""The SASL mechanism GSSAPI (RFC 4752): a Kerberos ticket for each broker's own service principal.

Tickets come from a ticket cache, which `kinit` fills, or from a keytab. With a keytab, the Kerberos library
renews them in a cache in memory.
"""

import asyncio
import hashlib
import os
import secrets
from functools import partial
from typing import Any, Final, NamedTuple

from kraft.client.errors import SecurityError, SettingsError
from kraft.client.security import gss
from kraft.client.security.gss import Failure
from kraft.client.security.options import (
    NoCredentialsError,
    SaslExchange,
    SaslMechanism,
    StaleCredentialsError,
)
from kraft.client.security.turns import Turns
from kraft.client.setting_files import read_setting_file

_CHECK_KDC: Final = "Check the KDC, and its address in krb5.conf."
_CHECK_SERVICE: Final = (
    "Check sasl_kerberos_service_name. If the broker's principal has another host, "
    "connect by that name, or set sasl_kerberos_domain_name."
)
_PASSING: Final = frozenset(
    {
        Failure.KDC_UNREACHABLE,
        Failure.KDC_NOT_RESOLVED,
        Failure.KDC_UNAVAILABLE,
        Failure.CLIENT_NOT_YET_VALID,
        Failure.TICKET_NOT_YET_VALID,
    }
)


class KerberosIdentity(NamedTuple):
    """Who logs in. Without a keytab or a cache, the system's ticket cache counts."""

    principal: str = ""
    """The default is the keytab's first principal, or the cache's."""
    keytab: str = ""
    ticket_cache: str = ""


class KerberosService(NamedTuple):
    """The brokers' principals are `name/HOST`. A `domain` replaces the host of every broker."""

    name: str = "kafka"
    domain: str = ""


class _KeytabCache:
    """The tickets of a keytab, in the library's memory."""

    def __init__(self) -> None:
        self.name = f"MEMORY:{secrets.token_hex(16)}"
        self.accepted_by: set[str] = set()
        """The services that have accepted a ticket of this cache."""
        self.is_stale = False


_CACHES: Final[dict[bytes, _KeytabCache]] = {}
"""By the digest of a principal and its keys. Clients share a cache, because the library never frees one."""
_TURNS: Final = Turns()
"""One call at a time uses an identity's tickets, so many new connections ask the KDC only once."""


class _Opening(NamedTuple):
    """A context of the library, and its first token. The broker accepts that token only once."""

    target: Any
    credentials: Any
    context: Any
    token: bytes
    cache: _KeytabCache | None


class KerberosLogin:
    """The logins of one client. Getting a ticket may take `timeout` seconds. Raises SettingsError."""

    name = "GSSAPI"

    def __init__(self, identity: KerberosIdentity, service: KerberosService, timeout: float) -> None:
        if not gss.has_library():
            raise SettingsError(f"{gss.MISSING_LIBRARY}.")
        self._identity = identity
        self._service = service
        self._timeout = timeout
        self._accepted_as = ""
        """The principal of the first login. The client stays that user, whoever runs `kinit` later."""
        self.unanswered: NoCredentialsError | None = None
        """Set if a caller has given up on the KDC since the latest login. It explains that timeout."""

    def at(self, host: str) -> SaslMechanism:
        """See `HostBoundSasl`."""
        return _BrokerLogin(self, f"{self._service.name}/{self._service.domain or host}")

    def note_accepted(self, principal: str) -> None:
        """Record a login that has succeeded."""
        self._accepted_as = principal
        self.unanswered = None

    async def open(self, service: str) -> _Opening:
        """Get a ticket for `name/host`. Raises SecurityError, or NoCredentialsError if that may pass."""
        try:
            async with asyncio.timeout(self._timeout):
                return await _TURNS.run(self._identity, partial(self._open_now, service))
        except TimeoutError:
            raise _silent_kdc(service) from None
        except asyncio.CancelledError:
            self.unanswered = _silent_kdc(service)
            raise

    def _open_now(self, service: str) -> _Opening:
        try:
            from gssapi import raw
        except (ImportError, OSError) as error:
            raise SecurityError(f"The library gssapi cannot be loaded: {error}.") from error

        credentials = None
        cache = self._cache() if self._identity.keytab else None
        try:
            credentials = self._credentials(raw, self._store(cache))
            host_based = service.replace("/", "@", 1).encode()
            target = raw.import_name(host_based, raw.NameType.hostbased_service)
            begun = _step(raw, target, credentials)
        except raw.GSSError as error:
            raise self._failure(error, service, has_credentials=credentials is not None) from error
        return _Opening(target, credentials, begun.context, begun.token, cache)

    def _credentials(self, raw: Any, store: dict[bytes, bytes]) -> Any:
        principal = self._accepted_as or self._identity.principal
        name = raw.import_name(principal.encode(), raw.NameType.kerberos_principal) if principal else None
        wanted = {"name": name, "mechs": [raw.MechType.kerberos], "usage": "initiate"}
        if not store:
            return raw.acquire_cred(**wanted).creds
        if not hasattr(raw, "acquire_cred_from"):
            raise SecurityError("This system's Kerberos takes only its default ticket cache. Run kinit.")
        return raw.acquire_cred_from(store, **wanted).creds

    def _store(self, cache: _KeytabCache | None) -> dict[bytes, bytes]:
        _, keytab, ticket_cache = self._identity
        if cache is not None:
            return {b"client_keytab": os.fsencode(f"FILE:{keytab}"), b"ccache": cache.name.encode()}
        return {b"ccache": os.fsencode(ticket_cache)} if ticket_cache else {}

    def _cache(self) -> _KeytabCache:
        try:
            keys = read_setting_file(self._identity.keytab)
        except SettingsError as error:
            raise self._lack(f"No keytab: {error}") from None
        digest = hashlib.sha256(self._identity.principal.encode() + b"\0" + keys).digest()
        if digest not in _CACHES or _CACHES[digest].is_stale:
            _CACHES[digest] = _KeytabCache()
        return _CACHES[digest]

    def _failure(self, error: Any, service: str, *, has_credentials: bool) -> Exception:
        failure = gss.failure_of(error)
        what = f"Kerberos ticket for {service}: {gss.reason_of(error)}"
        if failure in _PASSING:
            return NoCredentialsError(f"No {what}. {_CHECK_KDC}")
        if failure is Failure.CLOCK_SKEW:
            return SecurityError(f"No {what}. Synchronize the clocks of this machine and the KDC.")
        if has_credentials and failure is not Failure.TICKET_EXPIRED:
            return SecurityError(f"No {what}. {_CHECK_SERVICE}")
        if keytab := self._identity.keytab:
            return self._lack(f"No {what}. Check the principal, and its keys in {keytab}.")
        return self._lack(f"No {what}. Run kinit, or set sasl_kerberos_keytab.")

    def _lack(self, message: str) -> Exception:
        """The error for missing credentials. After a login they may be back soon, as in Java's client."""
        return NoCredentialsError(message) if self._accepted_as else SecurityError(message)


class _BrokerLogin:
    """The `SaslMechanism` of one connection."""

    name = KerberosLogin.name

    def __init__(self, login: KerberosLogin, service: str) -> None:
        self._login = login
        self._service = service
        self._opening: _Opening | None = None

    async def prepare(self) -> None:
        """Get a ticket, and make the first token."""
        self._opening = await self._login.open(self._service)

    async def authenticate(self, exchange: SaslExchange) -> None:
        """Present the ticket, and verify that the broker has the service's key."""
        opening = self._opening or await self._login.open(self._service)
        self._opening = None
        from gssapi import raw

        try:
            proof = await exchange(opening.token)
        except SecurityError as refusal:
            message = f"{refusal.message} The ticket was for {self._service}."
            if opening.cache is None and "invalid credentials" in refusal.message:
                message += " If the broker has a new key, run kinit to drop the old ticket."
            if opening.cache is None or self._service not in opening.cache.accepted_by:
                raise SecurityError(message) from refusal
            opening.cache.is_stale = True  # the broker may have a new key, which only a new ticket fits
            raise StaleCredentialsError(message) from refusal
        try:
            _step(raw, opening.target, opening.credentials, opening.context, proof)
            offer = raw.unwrap(opening.context, await exchange(b"")).message
            choice = raw.wrap(opening.context, gss.NO_SECURITY_LAYER, False).message
            principal = raw.display_name(raw.inquire_context(opening.context).initiator_name).name
        except raw.GSSError as error:
            raise SecurityError(
                f"The broker did not prove that it is {self._service}: {gss.reason_of(error)}. "
                "Check the address."
            ) from error
        if not gss.allows_no_layer(offer):
            raise SecurityError("The broker demands a SASL security layer, which Kafka's protocol lacks.")
        await exchange(choice)
        self._login.note_accepted(principal.decode(errors="replace"))
        if opening.cache is not None:
            opening.cache.accepted_by.add(self._service)


def _silent_kdc(service: str) -> NoCredentialsError:
    return NoCredentialsError(f"No Kerberos ticket for {service}: the KDC does not respond. {_CHECK_KDC}")


def _step(raw: Any, target: Any, credentials: Any, context: Any = None, token: bytes | None = None) -> Any:
    """Begin a context, which may call the KDC, or finish it with the broker's token, which does not."""
    flags = [raw.RequirementFlag.mutual_authentication, raw.RequirementFlag.integrity]
    return raw.init_sec_context(target, credentials, context, raw.MechType.kerberos, flags, input_token=token)
