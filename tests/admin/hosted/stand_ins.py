"""Stand-ins for hosted Kafka services: a proxy with each service's login and limits, in front of a node.

docs/hosted.md names the sources.
"""

import asyncio
import base64
import hashlib
import hmac
import time
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from urllib.parse import parse_qsl, urlsplit

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.headers import parse_request_header
from kafkawire.messages import decode_request, decode_response, encode_response
from kafkawire.protocol.security.sasl_authenticate import SaslAuthenticateResponse
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeResponse
from kafkawire.protocol.topics.create_topics import CreateTopicsResponse
from kraft.launch.local_cluster import ClusterPlan
from tests.forked_nodes import forked_cluster
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS


@asynccontextmanager
async def running(node, directory, settings):
    plan = ClusterPlan((node,), directory)
    async with forked_cluster(plan, BROKER_SETTINGS | STEADY_SETTINGS | settings) as cluster:
        await cluster.start()
        yield plan


def _versions(text):
    return dict(map(int, pair.split(":")) for pair in text.split())


def _login_result(is_right, reason="Access denied", **fields):
    if is_right:
        return SaslAuthenticateResponse(**fields)
    return SaslAuthenticateResponse(error_code=ErrorCode.SASL_AUTHENTICATION_FAILED, error_message=reason)


async def _frame(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


class Service:
    """`heading` is the service's section of docs/hosted.md. `versions` has the newest version of each API."""

    heading = ""
    mechanism = "PLAIN"
    versions = dict.fromkeys({*range(67)} - {ApiKey.DESCRIBE_QUORUM, ApiKey.DESCRIBE_LOG_DIRS}, 99)
    largest_request = 100 * 2**20
    """A larger request closes the connection."""

    def log_in(self, message, earlier):
        """Answer a SASL message. `earlier` has the messages of both sides on this connection."""
        raise NotImplementedError

    def refusal_of(self, configs):
        """The code and the message with which the service refuses a new topic, or None."""

    def edit(self, key, response):
        """Change the node's response to ApiVersions, Metadata or DescribeConfigs."""
        if key == ApiKey.API_VERSIONS:
            response.api_keys = [each for each in response.api_keys if each.api_key in self.versions]
            response.metadata_id = ""
            response.supported_features = []
            response.finalized_features = []
            for each in response.api_keys:
                each.max_version = min(each.max_version, self.versions[each.api_key])

    def _own_response(self, key, version, body, sasl_messages):
        if key == ApiKey.SASL_HANDSHAKE:
            is_offered = decode_request(key, version, body).mechanism == self.mechanism
            code = ErrorCode.NONE if is_offered else ErrorCode.UNSUPPORTED_SASL_MECHANISM
            return SaslHandshakeResponse(error_code=code, mechanisms=[self.mechanism])
        if key == ApiKey.SASL_AUTHENTICATE:
            message = bytes(decode_request(key, version, body).auth_bytes)
            response = self.log_in(message, sasl_messages)
            sasl_messages += [message, response.auth_bytes]
            return response
        assert sasl_messages or key == ApiKey.API_VERSIONS
        if key == ApiKey.CREATE_TOPICS:
            (topic,) = decode_request(key, version, body).topics
            if refusal := self.refusal_of({it.name: it.value for it in topic.configs}):
                result = CreateTopicsResponse.CreatableTopicResult
                return CreateTopicsResponse(
                    topics=[result(name=topic.name, error_code=refusal[0], error_message=refusal[1])]
                )
        return None

    async def _serve(self, requests, client, node_port):
        with ExitStack() as stack, suppress(OSError, EOFError):
            stack.callback(client.transport.abort)
            responses, node = await asyncio.open_connection("127.0.0.1", node_port)
            sasl_messages = []
            with closing(node):
                while len(request := await _frame(requests)) <= self.largest_request:
                    key, version, number, _, body = parse_request_header(memoryview(request))
                    response = self._own_response(key, version, request[body:], sasl_messages)
                    if response is None:
                        node.write(len(request).to_bytes(4) + request)
                        raw = await _frame(responses)
                        if key not in (ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.DESCRIBE_CONFIGS):
                            client.write(len(raw).to_bytes(4) + raw)
                            continue
                        self.edit(key, response := decode_response(key, version, raw))
                    client.write(encode_response(key, version, number, response))

    @asynccontextmanager
    async def serving(self, node, tls):
        """Listen on the port that the node advertises."""
        self._serving = []

        def accept(reader, writer):
            self._serving.append(asyncio.create_task(self._serve(reader, writer, node.kafka_port)))

        try:
            with closing(await asyncio.start_server(accept, "127.0.0.1", node.public_kafka_port, ssl=tls)):
                yield
        finally:
            self.drop_connections()
            await asyncio.gather(*self._serving, return_exceptions=True)

    def drop_connections(self):
        for task in self._serving:
            task.cancel()


def _aws_key_in(message):
    """The id of the access key that has signed a login's token; None if the token is not for this cluster."""
    token = message.split(b"\1")[1].removeprefix(b"auth=Bearer ")
    url = urlsplit(base64.urlsafe_b64decode(token + b"==").decode())
    query = dict(parse_qsl(url.query))
    if (url.hostname, query["Action"]) != ("kafka.eu-west-1.amazonaws.com", "kafka-cluster:Connect"):
        return None
    return query["X-Amz-Credential"].partition("/")[0]


class MskProvisioned(Service):
    """Has all APIs. A key's id is its principal, which a connection must keep.

    `lifetimes_ms` limits the sessions of some principals. The next `too_many` new connections are refused.
    """

    mechanism = "OAUTHBEARER"

    def __init__(self):
        self.lifetimes_ms = {}
        self.too_many = 0
        self.denied = set()
        self.logins = []
        """The principal and the time of each attempt."""
        self.served = set()
        """The API, the principal and the number of the connection's logins, for each request."""

    def log_in(self, message, earlier):
        principal = _aws_key_in(message)
        self.logins.append((principal, time.monotonic()))
        if not earlier and self.too_many:
            self.too_many -= 1
            return _login_result(False, "[0000]: Too many connects")
        if earlier and _aws_key_in(earlier[0]) != principal:
            return _login_result(False, "Cannot change principals during re-authentication")
        is_allowed = principal is not None and principal not in self.denied
        return _login_result(is_allowed, session_lifetime_ms=self.lifetimes_ms.get(principal, 0))

    def _own_response(self, key, version, body, sasl_messages):
        if sasl_messages:
            self.served.add((key, _aws_key_in(sasl_messages[0]), len(sasl_messages) // 2))
        return super()._own_response(key, version, body, sasl_messages)

    def edit(self, key, response):
        pass


class MskServerless(Service):
    """Takes signed URLs as tokens, for short sessions, and only a few topic configs."""

    heading = "Amazon MSK"
    mechanism = "OAUTHBEARER"
    access_key = "DUMMY"
    _EDITABLE = (
        "cleanup.policy",
        "compression.type",
        "max.message.bytes",
        "message.timestamp.difference.max.ms",
        "message.timestamp.type",
        "retention.bytes",
        "retention.ms",
    )

    def __init__(self):
        self.accepted_keys = set()

    def log_in(self, message, earlier):
        if (key := _aws_key_in(message)) is None:
            return _login_result(False)
        if is_current := key == self.access_key:
            self.accepted_keys.add(self.access_key)
        return _login_result(is_current, "Session too short", session_lifetime_ms=1000)

    def refusal_of(self, configs):
        if (
            all(key in self._EDITABLE for key in configs)
            and int(configs.get("max.message.bytes", 0)) <= 2**23
        ):
            return None
        return ErrorCode.INVALID_CONFIG, "The configuration is not supported."


class ConfluentCloud(Service):
    """A policy allows only some configs, and bounds their values."""

    heading = "Confluent Cloud"
    _EDITABLE = (
        "cleanup.policy",
        "delete.retention.ms",
        "max.compaction.lag.ms",
        "max.message.bytes",
        "message.timestamp.difference.max.ms",
        "message.timestamp.type",
        "min.compaction.lag.ms",
        "min.insync.replicas",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.ms",
    )

    def log_in(self, message, earlier):
        return _login_result(message == b"\0API_KEY\0API_SECRET")

    def refusal_of(self, configs):
        if fixed := configs.keys() - self._EDITABLE:
            return ErrorCode.POLICY_VIOLATION, f"Config property '{min(fixed)}' is not editable."
        for key, allowed in (
            ("segment.ms", range(14_400_000, 2**63)),
            ("segment.bytes", range(52_428_800, 2**30 + 1)),
            ("max.message.bytes", range(8_388_609)),
        ):
            if key in configs and int(configs[key]) not in allowed:
                return ErrorCode.POLICY_VIOLATION, f"Config property '{key}' is outside the allowed values."
        return None


class EventHubs(Service):
    """The Standard tier: lists no replicas and few configs, takes small requests, and lacks transactions."""

    heading = "Azure Event Hubs"
    largest_request = 1_046_528
    versions = _versions(
        "0:7 1:6 2:7 3:5 8:8 9:8 10:4 11:9 12:4 13:5 14:3 15:1 16:1 17:1 18:4 19:2 20:2 22:1 23:2 32:2 36:2 "
        "37:1 42:0"
    )

    def log_in(self, message, earlier):
        return _login_result(message.startswith(b"\0$ConnectionString\0Endpoint=sb://"))

    def edit(self, key, response):
        super().edit(key, response)
        if key == ApiKey.METADATA:
            for partition in (each for topic in response.topics for each in topic.partitions):
                partition.replica_nodes = []
                partition.isr_nodes = []
        elif key == ApiKey.DESCRIBE_CONFIGS:
            for result in response.results:
                result.configs = [
                    it for it in result.configs if it.name.startswith(("cleanup.", "retention."))
                ]


class Redpanda(Service):
    """Has SCRAM, and the API versions of late 2024."""

    heading = "Redpanda"
    mechanism = "SCRAM-SHA-256"
    versions = _versions(
        "0:7 1:11 2:4 3:8 8:8 9:7 10:3 11:6 12:4 13:4 14:4 15:5 16:4 17:1 18:4 19:6 20:5 21:2 22:3 23:4 24:3 "
        "25:1 26:3 28:3 29:2 30:2 31:2 32:4 33:2 35:2 36:2 37:3 42:2 44:1 45:0 46:0 47:0 48:1 49:1 61:0 65:0 "
        "66:0"
    )

    def log_in(self, message, earlier):
        """The client accepts the server's signature only if both have the same password."""
        if not earlier:
            return _login_result(True, auth_bytes=b"r=%sx,s=c2FsdA==,i=4096" % message.partition(b",r=")[2])
        signed = b",".join([earlier[0].removeprefix(b"n,,"), earlier[1], message.partition(b",p=")[0]])
        key = hmac.digest(hashlib.pbkdf2_hmac("sha256", b"PASSWORD", b"salt", 4096), b"Server Key", "sha256")
        return _login_result(True, auth_bytes=b"v=" + base64.b64encode(hmac.digest(key, signed, "sha256")))
