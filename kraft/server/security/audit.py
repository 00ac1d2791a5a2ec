"""The audit log: who did what from where, allowed or denied, and by which rule.

Each category has its own limit of lines, so a flood of denials displaces no change. One principal gets half
of a limit. Lines beyond a limit are counted, and the counts are logged when their period ends.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Hashable
from enum import Enum
from typing import Final, NamedTuple

from kafkawire.access.acls import Acl, AclOperation, PatternType, ResourceType
from kafkawire.access.authorizer import Verdict
from kraft.process.events import Events

PERIOD: Final = 60.0
"""Seconds to which the limits apply."""
LONGEST_TEXT: Final = 300
"""Characters that are kept of a text. Clients choose names, ids and user names."""
FIRST_LOGINS: Final = 2
"""Equal logins in a period that get a line each."""
MAX_SUMMARIES: Final = 100
"""Limit of one category's counts of omitted lines. Further principals share one count."""

_EVERYONE: Final = ("*", "*")
_EVENTS: Final = Events("audit")


class Category(Enum):
    """The kinds of lines. `audit.log.categories` selects failed logins together with logins."""

    LOGINS = "logins"
    FAILED_LOGINS = "failed_logins"
    DENIALS = "denials"
    CHANGES = "changes"
    READS = "reads"
    WRITES = "writes"


class AuditedCaller(NamedTuple):
    """Who asks, from where, and for what. `request` is the name of an API, or an HTTP method and path."""

    principal: str
    address: tuple[str, int]
    listener: str
    request: str
    client_id: str = ""


class AuditedAction(NamedTuple):
    """An operation on a resource."""

    operation: AclOperation
    resource_type: ResourceType
    name: str


class FailedLogin(NamedTuple):
    """A refused login. `claimed_user` is any text of the client's, and may be a misplaced password."""

    host: str
    listener: str
    mechanism: str
    claimed_user: str


class PolledChange(str):
    """A change that its caller repeats while waiting. A poll may start the change anew, so it has a line."""

    __slots__ = ()


class _Login(NamedTuple):
    """Logins that differ only in the caller's port."""

    principal: str
    peer: str
    listener: str
    mechanism: str


class _Budget:
    """The lines of one category in the current period."""

    def __init__(self) -> None:
        self.total = 0
        self.by_subject: Counter[str] = Counter()
        self.written: set[Hashable] = set()
        self.omitted: Counter[tuple[str, str]] = Counter()


class AuditLog:
    """The audit log of one node. `now` gives monotonic seconds."""

    def __init__(self, categories: Collection[str], lines_per_period: int, now: Callable[[], float]) -> None:
        self._categories = {
            category for category in Category if category.value.removeprefix("failed_") in categories
        }
        self._limit = lines_per_period
        self._now = now
        self.on_failed_login: list[Callable[[FailedLogin], None]] = []
        self._period_ends = -PERIOD
        self._budgets: dict[Category, _Budget] = {}
        self._logins: Counter[_Login] = Counter()
        """The logins of this period, for each caller that has a line."""
        self._summary: asyncio.TimerHandle | None = None
        self.counts: Counter[Category] = Counter()
        """All events since the start, whether or not their category is logged."""
        self.omitted: Counter[Category] = Counter()
        """The lines that were left out since the start, as repetitions or beyond a limit."""

    def logged_in(self, principal: str, address: tuple[str, int], listener: str, mechanism: str) -> None:
        """Record a login. `mechanism` is a SASL mechanism, or another word for the kind of proof.

        A caller that connects for each request logs in again and again. After FIRST_LOGINS lines in a period,
        its logins share one line at the period's end.
        """
        login = _Login(principal[:LONGEST_TEXT], address[0], listener, mechanism)
        if self._now() < self._period_ends and self._logins[login] >= FIRST_LOGINS:
            self.counts[Category.LOGINS] += 1
            self._logins[login] += 1
            self._flush_at_end_of_period()
        elif self._admits(Category.LOGINS, principal, "login"):
            self._logins[login] += 1
            texts = _safe(principal=principal, peer=_peer(address), listener=listener, mechanism=mechanism)
            _EVENTS.info("audit.login", **texts)

    def login_failed(
        self, address: tuple[str, int], listener: str, mechanism: str, reason: str, user: str = ""
    ) -> None:
        """Record a failed login. `user` is the name that the client claimed. No text may hold a secret."""
        for listen in self.on_failed_login:
            listen(FailedLogin(address[0], listener, mechanism, user))
        if self._admits(Category.FAILED_LOGINS, address[0], "login"):
            texts = _safe(
                user=user, peer=_peer(address), listener=listener, mechanism=mechanism, reason=reason
            )
            _EVENTS.warning("audit.login_failed", **texts)

    def decided(
        self, caller: AuditedCaller, action: AuditedAction, verdict: Verdict, change: str | None = None
    ) -> None:
        """Record a decision. `change` describes the change that the caller asks for; None for other requests.

        Every allowed change gets a line. Polls and other decisions get one line in each period.
        """
        category = _category(action, verdict, change)
        name = action.name[:LONGEST_TEXT]
        asker = caller.principal[:LONGEST_TEXT], caller.address[0], caller.request
        identity: Hashable = (*asker, *action[:2], name)
        if category is Category.CHANGES:
            identity = (*asker, change[:LONGEST_TEXT]) if isinstance(change, PolledChange) else None
        if not self._admits(category, caller.principal, caller.request, identity):
            return
        texts = _safe(
            principal=caller.principal,
            peer=_peer(caller.address),
            listener=caller.listener,
            client=caller.client_id,
            request=caller.request,
            operation=action.operation.name,
            resource=f"{action.resource_type.name}:{name}",
            change=change or "",
            reason=verdict.reason.value,
            rule="" if verdict.acl is None else rule_text(verdict.acl),
        )
        if category is Category.DENIALS:
            _EVENTS.warning("audit.denied", **texts)
        elif category is Category.CHANGES:
            _EVENTS.info("audit.change", **texts)
        else:
            _EVENTS.info("audit.allowed", **texts)

    def changed(self, caller: AuditedCaller, change: str) -> None:
        """Record a change that needs no ACL, such as one of the caller's own delegation tokens."""
        if self._admits(Category.CHANGES, caller.principal, caller.request):
            texts = _safe(
                principal=caller.principal,
                peer=_peer(caller.address),
                listener=caller.listener,
                client=caller.client_id,
                request=caller.request,
                change=change,
            )
            _EVENTS.info("audit.change", **texts)

    def _admits(self, category: Category, subject: str, request: str, identity: Hashable = None) -> bool:
        """Count an event, and return whether it gets a line. Events of one `identity` share a line."""
        self.counts[category] += 1
        if category not in self._categories:
            return False
        now = self._now()
        if now >= self._period_ends:
            self.flush()
            self._period_ends = now + PERIOD
            self._budgets = {audited: _Budget() for audited in self._categories}
        budget = self._budgets[category]
        subject = subject[:LONGEST_TEXT]
        if category is Category.CHANGES and identity in budget.written:
            return False  # a repeated poll must not look like a lost change
        has_room = budget.total < self._limit and budget.by_subject[subject] < self._limit // 2
        if has_room and identity not in budget.written:
            budget.total += 1
            budget.by_subject[subject] += 1
            if identity is not None:
                budget.written.add(identity)
            return True
        self.omitted[category] += 1
        key = subject, request[:LONGEST_TEXT]
        is_listed = key in budget.omitted or len(budget.omitted) < MAX_SUMMARIES
        budget.omitted[key if is_listed else _EVERYONE] += 1
        self._flush_at_end_of_period()
        return False

    def _flush_at_end_of_period(self) -> None:
        if self._summary is None:
            self._summary = asyncio.get_running_loop().call_later(self._period_ends - self._now(), self.flush)

    def flush(self) -> None:
        """Log the counts of omitted lines. Call it before the node ends."""
        if self._summary is not None:
            self._summary.cancel()
            self._summary = None
        for login, count in self._logins.items():
            if count > FIRST_LOGINS:
                _EVENTS.info("audit.login", **_safe(**login._asdict()), repeated=count - FIRST_LOGINS)
        self._logins.clear()
        for category, budget in self._budgets.items():
            for (subject, request), lines in budget.omitted.items():
                texts = _safe(category=category.value, caller=subject, request=request)
                _EVENTS.warning("audit.omitted", **texts, lines=lines)
            budget.omitted.clear()


def rule_text(acl: Acl) -> str:
    """An ACL in one line, such as `ALLOW User:alice READ on TOPIC prefix:orders- from *`."""
    pattern = "prefix" if acl.pattern_type is PatternType.PREFIXED else "literal"
    return (
        f"{acl.permission.name} {acl.principal} {acl.operation.name} "
        f"on {acl.resource_type.name} {pattern}:{acl.resource_name} from {acl.host}"
    )


def _category(action: AuditedAction, verdict: Verdict, change: str | None) -> Category:
    if not verdict.allowed:
        return Category.DENIALS
    if change is not None:
        return Category.CHANGES
    writes = action.operation in (AclOperation.WRITE, AclOperation.IDEMPOTENT_WRITE)
    return Category.WRITES if writes else Category.READS


def _peer(address: tuple[str, int]) -> str:
    return f"{address[0]}:{address[1]}"


def _safe(**texts: str) -> dict[str, str]:
    """The texts that are not empty, shortened, and with escapes for characters that cannot be printed.

    The formatters quote line feeds, but pass Unicode's other line breaks and its changes of direction.
    """
    return {name: _printable(text) for name, text in texts.items() if text}


def _printable(text: str) -> str:
    if len(text) > LONGEST_TEXT:
        text = f"{text[:LONGEST_TEXT]}..."
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)
