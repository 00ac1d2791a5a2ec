"""SaslHandshake (key 17) and SaslAuthenticate (key 36) on a listener without SASL.

Both get ILLEGAL_SASL_STATE, and the connection stays open.
"""

from kafkawire.errors import ErrorCode
from kafkawire.protocol.security.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kraft.server.broker.network.dispatch import Request


class WithoutSasl:
    """Handles both requests, with a method for each."""

    def sasl_handshake(self, request: Request, message: SaslHandshakeRequest) -> SaslHandshakeResponse:
        """No mechanism is enabled."""
        return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE, mechanisms=[])

    def sasl_authenticate(
        self, request: Request, message: SaslAuthenticateRequest
    ) -> SaslAuthenticateResponse:
        """Reject the request: no listener authenticates clients."""
        return SaslAuthenticateResponse(
            error_code=ErrorCode.ILLEGAL_SASL_STATE,
            error_message="SaslAuthenticate request received after successful authentication",
            auth_bytes=b"",
            session_lifetime_ms=0,
        )
