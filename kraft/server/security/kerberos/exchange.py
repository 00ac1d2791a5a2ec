"""The server's side of GSSAPI (RFC 4752).

    client                          node
    a ticket                 --->
                             <---   a proof of the service's key, if the client has asked for one
    nothing, after a proof   --->
                             <---   the offer: no security layer
    its choice, and a name   --->

The last two messages are signed with the ticket's session key. The user comes from the ticket alone. As in
Kafka, the name in the last message is ignored: some clients put the broker's name there.
"""

from functools import partial

from gssapi import raw

from kraft.client.security import gss
from kraft.server.security.kerberos.acceptor import Acceptor, Ticket
from kraft.server.security.sasl.steps import Accepted, Challenge, Derive, LoginRefused, Outcome, Step


class Kerberos:
    """One login."""

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self._ticket: Ticket | LoginRefused | None = None
        self._has_offered = False

    def respond(self, message: bytes) -> Step:
        """See `Mechanism`."""
        if self._ticket is None:
            return Derive(partial(self._accept, message), self._answer_ticket)
        if isinstance(self._ticket, LoginRefused):
            return self._ticket
        return self._conclude(self._ticket, message) if self._has_offered else self._offer(self._ticket)

    def _accept(self, token: bytes) -> None:
        self._ticket = self._acceptor.accept(token)

    def _answer_ticket(self) -> Outcome:
        assert self._ticket is not None, "the work of a `Derive` comes first"
        if isinstance(self._ticket, LoginRefused):
            return self._ticket
        return Challenge(self._ticket.proof) if self._ticket.proof else self._offer(self._ticket)

    def _offer(self, ticket: Ticket) -> Outcome:
        self._has_offered = True
        try:
            return Challenge(raw.wrap(ticket.context, gss.NO_SECURITY_LAYER, False).message)
        except raw.GSSError as error:
            return _refusal(ticket, gss.reason_of(error))

    def _conclude(self, ticket: Ticket, message: bytes) -> Outcome:
        try:
            choice = raw.unwrap(ticket.context, message).message
        except raw.GSSError as error:
            return _refusal(ticket, gss.reason_of(error))
        if not gss.allows_no_layer(choice):
            return _refusal(ticket, "the client demands a SASL security layer. Use SASL_SSL for encryption")
        return Accepted(ticket.identity, reply=None)


def _refusal(ticket: Ticket, reason: str) -> LoginRefused:
    return LoginRefused(reason, ticket.identity.principal.partition(":")[2])
