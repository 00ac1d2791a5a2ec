"""The service principal of a listener. It accepts tickets with the keys in its keytab."""

import os
from typing import Any, Final, NamedTuple

from gssapi import raw

from kraft.client.security import gss
from kraft.client.security.gss import Failure
from kraft.server.config.sasl_model import KerberosConfig
from kraft.server.security.kerberos.local_names import RULES, LocalNames
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused

_PASSING: Final = frozenset({Failure.REPLAY, Failure.TICKET_NOT_YET_VALID})
"""As in Kafka: an honest client can meet these failures, and its next attempt succeeds."""
_TOLD: Final = {
    Failure.CLOCK_SKEW: "Authentication failed: clock skew too great between the client and the broker",
    Failure.TICKET_EXPIRED: "Authentication failed: the ticket has expired by the broker's clock",
}
"""These failures come after the ticket was decrypted, so only a real user learns of them."""


class Ticket(NamedTuple):
    """An accepted ticket. `proof` is the token for a client that wants mutual authentication."""

    identity: LoginIdentity
    context: Any
    proof: bytes


class Acceptor:
    """The constructor raises ValueError for a wrong rule."""

    def __init__(self, config: KerberosConfig) -> None:
        self._principal = config.principal
        self._keytab = gss.keytab_path(config.keytab)
        self._names = LocalNames(config.rules, _default_realm())

    def check(self) -> None:
        """Raise ValueError if no client could log in."""
        if not hasattr(raw, "acquire_cred_from"):
            raise ValueError("this system's Kerberos library cannot be given a keytab. Use MIT Kerberos")
        if not os.access(self._keytab, os.R_OK):
            raise ValueError(f"cannot read the keytab {self._keytab}. Check keyTab, and the file's owner")
        if self._names.maps_nobody:
            raise ValueError(f"no principal has a user name. Set default_realm in krb5.conf, or {RULES}")
        try:
            self._credentials()
        except raw.GSSError as error:
            raise ValueError(f"{self._lack(error)}. List its principals with `klist -k`") from None

    def accept(self, token: bytes) -> Ticket | LoginRefused:
        """Judge a client's first message. Reads the keytab and writes the replay cache, without the GIL."""
        try:
            credentials = self._credentials()
        except raw.GSSError as error:  # the file is being replaced, or an operator must repair it
            return LoginRefused(self._lack(error), is_temporary=True)
        try:
            accepted = raw.accept_sec_context(token, credentials)
            if accepted.more_steps:
                return LoginRefused("the first message has no Kerberos ticket")
            name = raw.display_name(accepted.initiator_name).name
        except raw.GSSError as error:
            failure = gss.failure_of(error)
            is_own_fault = 0 < error.min_code < 256  # the number of a system error, as of a full disk
            told = "" if failure is None else _TOLD.get(failure, "")
            return LoginRefused(gss.reason_of(error), "", told, is_own_fault or failure in _PASSING)
        try:
            user = self._names.user_of(name.decode())
        except ValueError as error:
            principal = name.decode(errors="replace")
            told = f"Authentication failed: the broker has no user name for {principal:.200}"
            return LoginRefused(str(error), principal, told)
        return Ticket(LoginIdentity(f"User:{user}"), accepted.context, accepted.token or b"")

    def _credentials(self) -> Any:
        """The keys of this principal alone: a ticket for another service of the same keytab is refused."""
        store = {b"keytab": b"FILE:" + os.fsencode(self._keytab)}
        name = raw.import_name(self._principal.encode(), raw.NameType.kerberos_principal)
        return raw.acquire_cred_from(store, name, mechs=[raw.MechType.kerberos], usage="accept").creds

    def _lack(self, error: Any) -> str:
        return f"the keytab {self._keytab} has no key of {self._principal} ({gss.reason_of(error)})"


def _default_realm() -> str | None:
    """The realm that the library adds to a name without one."""
    try:
        name = raw.import_name(b"anybody", raw.NameType.kerberos_principal)
        shown: bytes = raw.display_name(raw.canonicalize_name(name, raw.MechType.kerberos)).name
    except raw.GSSError:
        return None
    return shown.decode().partition("@")[2] or None
