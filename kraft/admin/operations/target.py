"""The cluster that operations act on."""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final, Self

from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.client.cluster import parse_bootstrap
from kraft.sdk.errors import UnreachableError
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.schemas.errors import NoRegistryError
from kraft.sdk.settings import ClientSettings, parse_settings

if TYPE_CHECKING:
    from kraft.sdk.client import AsyncClient
    from kraft.sdk.schemas.api import RegistryApi

DEFAULT_TIMEOUT: Final = 15.0
REGISTRY_URL: Final = "schema.registry.url"
REGISTRY_LOGIN: Final = "basic.auth.user.info"
REGISTRY_AUTHORITY: Final = "schema.registry.ssl.truststore.location"
REGISTRY_KEYS: Final = (REGISTRY_URL, REGISTRY_LOGIN, REGISTRY_AUTHORITY)
_HOST: Final = re.compile(r"[\w.:%-]+")


def _for_sdk(settings: Mapping[str, object], timeout: float) -> dict[str, object]:
    own = {key: value for key, value in settings.items() if key not in REGISTRY_KEYS}
    if not any(key.startswith(("sasl.", "https.")) for key in own):
        return own
    from kraft.admin.operations.tokens import with_token_function

    return with_token_function(own, timeout)


class Target:
    """A cluster with its connections: `async with Target("localhost:9092") as target`.

    `settings` is an address, or the SDK's settings in any spelling, with REGISTRY_KEYS and the keys of
    `tokens` beside them.
    `timeout` is the seconds for a request with its retries. Invalid settings raise OperationError.
    """

    def __init__(self, settings: str | Mapping[str, object], *, timeout: float = DEFAULT_TIMEOUT) -> None:
        self.settings: Mapping[str, object] = (
            {"bootstrap.servers": settings} if isinstance(settings, str) else settings
        )
        self.timeout = timeout
        self.has_registry_url = bool(self.settings.get(REGISTRY_URL))
        self._has_registry = self.has_registry_url
        self.is_locked = False
        """Whether requests that change the cluster are refused, as in a preview."""
        self.broker_timeout = min(timeout, max(3.0, timeout / 4))
        """Seconds to wait for one broker. A broker without a response becomes a gap in the result."""
        with translated():
            parsed = parse_settings(_for_sdk(self.settings, timeout), {})
            parsed.setdefault("client_id", "kraft-admin")
            parsed.setdefault("allow_auto_create_topics", False)
            parsed.setdefault("request_timeout_ms", timeout * 1000)
            parsed.setdefault("socket_connection_setup_timeout_ms", self.broker_timeout * 1000)
            parsed.setdefault("reconnect_backoff_max_ms", 0)  # each look at a broker must be a current look
            self._runtime = ClientRuntime(parsed)
        self.address = parsed["bootstrap_servers"]
        for host, port in parse_bootstrap(self.address):
            if not _HOST.fullmatch(host):
                raise invalid(f"'{host}:{port}' is not host:port", "Separate addresses by commas.")
        self.cluster = self._runtime.cluster
        # Operations report failures as errors and gaps, and log nothing.
        self.cluster.options = replace(self.cluster.options, logs_events=False)

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self.close(failing=error is not None)

    async def open(self) -> None:
        """Connect, unless the target is open. After an OperationError, `open` may be called again."""
        with translated():
            try:
                await self._runtime.open()
            except UnreachableError as error:
                from kraft.admin.operations.unreachable import explain_unreachable

                raise await explain_unreachable(
                    self.address, self.cluster.options, error.__cause__ or error
                ) from error

    async def close(self, *, failing: bool = False) -> None:
        """Flush and disconnect. With `failing`, the flush is bounded and does not raise."""
        with translated():
            await self._runtime.close(failing=failing)

    @property
    def keywords(self) -> ClientSettings:
        """The settings under the SDK's keywords."""
        return self._runtime.settings

    @property
    def user_name(self) -> str | None:
        """The user of a login by password."""
        settings = self._runtime.settings
        in_jaas = re.search(r'username\s*=\s*"(.*?)"', settings.get("sasl_jaas_config", ""))
        return settings.get("sasl_username") or (in_jaas[1] if in_jaas else None)

    @property
    def scram_login(self) -> tuple[str | None, str]:
        """The user and the mechanism of the login. They name a credential only if the mechanism is SCRAM."""
        return self.user_name, self._runtime.settings.get("sasl_mechanism", "").upper()

    def require_unlocked(self) -> None:
        """Raise OperationError if the target `is_locked`. Only a bug attempts a change then."""
        if self.is_locked:
            reason = "blocked a change that was only previewed or not confirmed"
            raise OperationError(FailureKind.REFUSED, reason, "Report this bug.")

    def with_settings(self, **keywords: object) -> Target:
        """An unopened target for the same cluster, with some of the SDK's keywords changed."""
        registry = {key: self.settings[key] for key in REGISTRY_KEYS if key in self.settings}
        return Target({**self._runtime.settings, **registry, **keywords}, timeout=self.timeout)

    @cached_property
    def client(self) -> AsyncClient:
        """The SDK's client on the same connections."""
        from kraft.sdk.client import AsyncClient

        return AsyncClient(self._runtime)

    async def has_registry(self) -> bool:
        """Whether the settings name a registry, or the open cluster has its own. Raises OperationError."""
        if not self._has_registry and self.cluster.brokers:
            from kafkawire.private.registry import RegistryRequest
            from kraft.sdk.schemas.cluster_transport import ask_registry

            with translated(), suppress(NoRegistryError):
                await ask_registry(self.cluster, RegistryRequest("GET", "/"))
                self._has_registry = True
        return self._has_registry

    @cached_property
    def registry(self) -> RegistryApi:
        """The schema registry of the settings, or else the cluster's own, which needs an open target."""
        from kraft.sdk.schemas.api import RegistryApi
        from kraft.sdk.schemas.cluster_transport import ClusterTransport

        if not self.has_registry_url:
            return RegistryApi(ClusterTransport(self._runtime))
        from kraft.client.security.tls import client_context, read_trust_store
        from kraft.sdk.schemas.http_transport import HttpTransport

        url, login, authority = (str(self.settings.get(key, "")) for key in REGISTRY_KEYS)
        with translated():
            tls = (
                client_context(read_trust_store(authority, None), check_hostname=True) if authority else None
            )
            return RegistryApi(HttpTransport(url, login or None, {}, tls, self.timeout))
