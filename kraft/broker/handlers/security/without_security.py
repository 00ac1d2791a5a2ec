"""What a broker without an authorizer and without SASL answers to those who ask for either.

SaslHandshake (key 17, versions 0-1) and SaslAuthenticate (key 36, versions 0-2) come where nothing is to be
authenticated: ILLEGAL_SASL_STATE, and the connection stays. DescribeAcls, CreateAcls and DeleteAcls (keys 29
to 31, versions 1-3): SECURITY_DISABLED, for there is nobody who would obey them.
"""

from __future__ import annotations

from typing import Final

from kafkawire.errors import ErrorCode
from kafkawire.protocol.security.create_acls import CreateAclsRequest, CreateAclsResponse
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from kafkawire.protocol.security.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kraft.broker.network.dispatch import Request

_NO_AUTHORIZER: Final = "No Authorizer is configured."


class WithoutSecurity:
    """Its methods are handlers."""

    def sasl_handshake(self, request: Request, message: SaslHandshakeRequest) -> SaslHandshakeResponse:
        """No mechanism is enabled."""
        return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE, mechanisms=[])

    def sasl_authenticate(
        self, request: Request, message: SaslAuthenticateRequest
    ) -> SaslAuthenticateResponse:
        """Nobody has to."""
        return SaslAuthenticateResponse(
            error_code=ErrorCode.ILLEGAL_SASL_STATE,
            error_message="SaslAuthenticate request received after successful authentication",
            auth_bytes=b"",
            session_lifetime_ms=0,
        )

    def describe_acls(self, request: Request, message: DescribeAclsRequest) -> DescribeAclsResponse:
        """There are none, and nobody to keep them."""
        return DescribeAclsResponse(
            error_code=ErrorCode.SECURITY_DISABLED,
            error_message=_NO_AUTHORIZER,
            resources=[],
        )

    def create_acls(self, request: Request, message: CreateAclsRequest) -> CreateAclsResponse:
        """One refusal for each ACL."""
        response = CreateAclsResponse
        refused = response.AclCreationResult(
            error_code=ErrorCode.SECURITY_DISABLED, error_message=_NO_AUTHORIZER
        )
        return response(results=[refused for _ in message.creations])

    def delete_acls(self, request: Request, message: DeleteAclsRequest) -> DeleteAclsResponse:
        """One refusal for each filter."""
        response = DeleteAclsResponse
        refused = response.DeleteAclsFilterResult(
            error_code=ErrorCode.SECURITY_DISABLED, error_message=_NO_AUTHORIZER, matching_acls=[]
        )
        return response(filter_results=[refused for _ in message.filters])
