"""A read-only REST catalog of Iceberg, with the cluster's logins and the topics' ACLs.

A table's metadata name its files as `s3://iceberg/files/FOLDER/NAME`. The answer to a reader's load makes
this broker the reader's S3 endpoint, with a token for that one folder. So a file's path here is its S3 name.
"""

import base64
from collections.abc import Mapping
from functools import partial
from typing import Final
from urllib.parse import parse_qsl

import msgspec
from aiohttp import web

from kafkawire.access.acls import ANONYMOUS, AclOperation, ResourceType
from kafkawire.private.iceberg import TableFileName, location_of
from kraft.process.http_port import admitted
from kraft.process.http_requests import HttpRefusalError, public_origin, read_bounded
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.iceberg.service import IcebergService
from kraft.server.http_api.budget import RequestBudget
from kraft.server.http_api.call import HEADERS, JSON
from kraft.server.http_api.errors import failure_of
from kraft.server.http_api.opening import check_open
from kraft.server.iceberg import tokens
from kraft.server.iceberg.files import PIECE_BYTES, send_file
from kraft.server.security.audit import AuditedAction, AuditedCaller
from kraft.server.security.http_callers import HttpCaller, HttpCallers
from kraft.server.security.http_logins import peer_of
from logstore.remote.extents import BucketError, MissingObjectError
from metadata.records import IcebergTableRecord

NAMESPACE: Final = "topics"
_ENDPOINTS: Final = (
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}/credentials",
)
_ERROR_TYPES: Final = {
    401: "NotAuthorizedException",
    403: "ForbiddenException",
    404: "NoSuchTableException",
    429: "ServiceUnavailableException",
    503: "ServiceUnavailableException",
}
_TOKEN_EXCHANGE: Final = "urn:ietf:params:oauth:grant-type:token-exchange"
_MAX_FORM_BYTES: Final = 16 * 1024
_REGION: Final = "us-east-1"
"""S3's clients ask AWS for a bucket's region unless they are given any."""


class RestCatalog:
    """The routes below `/iceberg`."""

    def __init__(self, broker: BrokerServer, callers: HttpCallers) -> None:
        self._broker = broker
        self._callers = callers
        self._budget = RequestBudget(broker.listeners.budget.http)
        self._tokens = tokens.Tokens(broker.context.clock.monotonic, lambda: broker.metadata.image)

    async def respond(self, request: web.Request) -> web.StreamResponse:
        """Serve a request."""
        try:
            return await self._serve(request)
        except MissingObjectError:
            return _refusal(
                HttpRefusalError(404, "The file has expired, or is lost. See `kraft iceberg status`.")
            )
        except (BucketError, OSError) as error:
            return _refusal(HttpRefusalError(503, f"The table cannot be read: {error}."))
        except HttpRefusalError as error:
            return _refusal(error)

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        check_open(self._broker, self._callers)
        steps = request.path.removeprefix("/iceberg/").rstrip("/").split("/")
        if steps == ["v1", "oauth", "tokens"] and request.method == "POST":
            return await self._log_in(request)
        if request.method not in ("GET", "HEAD"):
            raise HttpRefusalError(403, "This catalog is read-only. Write to the topic instead.")
        is_file = steps[0] == "files" and len(steps) > 2
        if is_file:
            caller, login = self._by_token(request, request.headers.get("x-amz-security-token", ""), steps[1])
        elif (token := request.headers.get("Authorization", "").partition(" ")[2]).startswith(tokens.PREFIX):
            caller, login = self._by_token(request, token, tokens.CATALOG)
        else:
            caller = await self._callers.admit(request, "http")
            login = self._tokens.login_of(caller.identity)
        principal = caller.identity.principal
        budget = self._budget
        budget.requests.check(principal)
        budget.memory.check(principal)
        with (
            budget.requests.holding(principal, 1),
            budget.memory.holding(principal, PIECE_BYTES),
            admitted(request, cancels=False),
        ):
            if is_file:
                return await self._file(request, caller, steps[1], "/".join(steps[2:]))
            return await self._answer(request, caller, login, steps)

    async def _log_in(self, request: web.Request) -> web.StreamResponse:
        """OAuth's grants: a user and a password become a token, or a token becomes a newer token."""
        form = dict(parse_qsl((await read_bounded(request, _MAX_FORM_BYTES)).decode(errors="replace")))
        if "client_secret" in form:
            proof = base64.b64encode(f"{form.get('client_id', '')}:{form['client_secret']}".encode()).decode()
            request = request.clone(headers={**request.headers, "Authorization": f"Basic {proof}"})
        try:
            login = await self._proven_login(request, form)
        except HttpRefusalError as error:
            body = {"error": "invalid_client", "error_description": str(error)}
            return _json(body, error.status, error.headers)
        return _json(
            {
                "access_token": self._tokens.issue(login, tokens.CATALOG),
                "token_type": "bearer",
                "expires_in": tokens.LIFETIME_SECONDS,
                "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
            }
        )

    async def _proven_login(self, request: web.Request, form: Mapping[str, str]) -> tokens.Login:
        """Java repeats a refused exchange with its password, which then counts as a new login."""
        has_password = request.headers.get("Authorization", "").lower().startswith("basic ")
        has_own_token = form.get("subject_token", "").startswith(tokens.PREFIX)
        is_exchange = form.get("grant_type") == _TOKEN_EXCHANGE and has_own_token
        if has_password or not is_exchange or not self._callers.has_logins():
            return self._tokens.login_of((await self._callers.admit(request, "http")).identity)
        _, login = self._by_token(request, form["subject_token"], tokens.CATALOG)
        if not self._tokens.may_renew(login):
            raise HttpRefusalError(401, "The token has been renewed for a day. Log in again.")
        return login

    def _by_token(self, request: web.Request, token: str, scope: str) -> tuple[HttpCaller, tokens.Login]:
        login = self._tokens.login_in(token, scope)
        if login is not None and (
            login.identity.principal != ANONYMOUS or not self._callers.needs_login("http")
        ):
            identity = login.identity
            audited = AuditedCaller(
                identity.principal, peer_of(request), "iceberg", f"{request.method} {request.path}"
            )
            if self._callers.is_current(caller := HttpCaller(identity, audited)):
                return caller, login
        if scope == tokens.CATALOG:
            raise HttpRefusalError(401, "The token has expired, or is from another broker. Log in again.")
        raise HttpRefusalError(
            403, "The token does not grant access to this table's files. Load the table again."
        )

    async def _answer(
        self, request: web.Request, caller: HttpCaller, login: tokens.Login, steps: list[str]
    ) -> web.StreamResponse:
        is_head = request.method == "HEAD"
        match steps:
            case ["v1", "config"]:
                return _json({"defaults": {}, "overrides": {}, "endpoints": _ENDPOINTS})
            case ["v1", "namespaces"] if request.query.get("parent", "") not in ("", NAMESPACE):
                return _unknown_namespace()
            case ["v1", "namespaces"]:
                return _json({"namespaces": [] if request.query.get("parent") else [[NAMESPACE]]})
            case ["v1", "namespaces", namespace, "tables", _, *_] if namespace != NAMESPACE:
                # Spark resolves `topics.orders.changes` only after a NoSuchTableException.
                raise HttpRefusalError(404, f"All tables are in the namespace {NAMESPACE}.")
            case ["v1", "namespaces", namespace, *_] if namespace != NAMESPACE:
                return _unknown_namespace()
            case ["v1", "namespaces", _]:
                return (
                    web.Response(status=204)
                    if is_head
                    else _json({"namespace": [NAMESPACE], "properties": {}})
                )
            case ["v1", "namespaces", _, "tables"]:
                names = self._readable_tables(caller)
                return _json({"identifiers": [{"namespace": [NAMESPACE], "name": name} for name in names]})
            case ["v1", "namespaces", _, "tables", topic]:
                service, record = self._table(caller, topic)
                return (
                    web.Response(status=204) if is_head else await self._load(request, login, service, record)
                )
            case ["v1", "namespaces", _, "tables", topic, "credentials"]:
                _, record = self._table(caller, topic)
                credentials = {"prefix": location_of(record.folder), "config": self._keys(login, record)}
                return _json({"storage-credentials": [credentials]})
        return _refusal(HttpRefusalError(404, "The catalog has no such route."), "NotFoundException")

    def _readable_tables(self, caller: HttpCaller) -> list[str]:
        service = self._broker.context.iceberg.loaded
        tables = service.tables.by_id.values() if service else ()
        names = (table.topic.name for table in tables if table.record and table.record.metadata)
        return sorted(name for name in names if self._callers.would_allow(caller, _reading(name)))

    def _table(self, caller: HttpCaller, topic: str) -> tuple[IcebergService, IcebergTableRecord]:
        self._callers.require(caller, _reading(topic))
        service = self._broker.context.iceberg.loaded
        table = service.tables.named(topic) if service else None
        if service is None or table is None:
            raise HttpRefusalError(
                404, f"The topic {topic} has no table. Set iceberg.enable=true for the topic."
            )
        if table.record is None or not table.record.metadata:
            raise HttpRefusalError(404, f"The table {topic} has no commit yet. See `kraft iceberg status`.")
        return service, table.record

    async def _load(
        self, request: web.Request, login: tokens.Login, service: IcebergService, record: IcebergTableRecord
    ) -> web.StreamResponse:
        config = {
            "s3.endpoint": f"{public_origin(request)}/",  # ClickHouse appends the path without a slash
            "s3.path-style-access": "true",
            "s3.region": _REGION,
            "client.region": _REGION,
            "client.refresh-credentials-endpoint": f"{public_origin(request)}{request.path}/credentials",
            **self._keys(login, record),
        }
        data = bytes(await service.read(record, record.metadata, 0, 2**63))
        wants_references = request.query.get("snapshots") == "refs"
        metadata = _only_current_snapshot(data) if wants_references else msgspec.Raw(data)
        location = f"{location_of(record.folder)}/{record.metadata}"
        return _json({"metadata-location": location, "metadata": metadata, "config": config})

    def _keys(self, login: tokens.Login, record: IcebergTableRecord) -> dict[str, str]:
        expires_ms = self._broker.context.clock.wall_ms() + tokens.LIFETIME_SECONDS * 1000
        return {
            "s3.access-key-id": "kraft",  # clients sign with these keys, and only the token counts
            "s3.secret-access-key": "kraft",
            "s3.session-token": self._tokens.issue(login, record.folder),
            "s3.session-token-expires-at-ms": str(expires_ms),
        }

    async def _file(
        self, request: web.Request, caller: HttpCaller, folder: str, name: str
    ) -> web.StreamResponse:
        image = self._broker.metadata.image
        parsed = TableFileName.parse(name)
        named = image.iceberg_tables.get(folder)
        topic = image.topics.by_id.get(named.topic_id) if named and not named.is_dropped else None
        if topic is None or parsed is None:
            raise HttpRefusalError(404, "The table has ended, or has no file of this name.")
        service, record = self._table(caller, topic.name)
        return await send_file(request, parsed, partial(service.read, record, name))


def _unknown_namespace() -> web.Response:
    return _refusal(HttpRefusalError(404, f"The only namespace is {NAMESPACE}."), "NoSuchNamespaceException")


def _only_current_snapshot(data: bytes) -> object:
    """The answer to `snapshots=refs`. The table's only reference is its last snapshot."""
    metadata = msgspec.json.decode(data)
    return metadata | {"snapshots": metadata["snapshots"][-1:]}


def _reading(topic: str) -> AuditedAction:
    return AuditedAction(AclOperation.READ, ResourceType.TOPIC, topic)


def _json(body: object, status: int = 200, headers: dict[str, str] | None = None) -> web.Response:
    data = msgspec.json.encode(body)
    return web.Response(body=data, status=status, content_type=JSON, headers=HEADERS | (headers or {}))


def _refusal(error: HttpRefusalError, kind: str | None = None) -> web.Response:
    kind = kind or _ERROR_TYPES.get(error.status, "BadRequestException")
    body = {"error": {"message": failure_of(error).message, "type": kind, "code": error.status}}
    return _json(body, error.status, error.headers)
