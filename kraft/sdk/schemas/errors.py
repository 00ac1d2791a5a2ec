"""The exceptions of schema registries."""

from kraft.sdk.errors import ClientError


class RegistryError(ClientError):
    """The schema registry is unreachable, or has refused a request. No record was sent or skipped."""

    status = 0
    """The HTTP status of a refusal."""
    error_code = 0
    """Confluent's error code of a refusal, such as 42201 for an invalid schema."""


class RegistryOutageError(RegistryError):
    """The registry is unreachable or busy, so a later attempt may succeed."""


class NoRegistryError(RegistryError):
    """No URL is given, and the cluster has no registry of its own."""


class IncompatibleSchemaError(RegistryError):
    """A schema breaks the compatibility level of its subject. No record was sent."""
