"""The exceptions of schema registries."""

from __future__ import annotations

from kraft.sdk.errors import ClientError


class RegistryError(ClientError):
    """The schema registry is unreachable, or has refused a request. No record was sent or skipped."""


class IncompatibleSchemaError(RegistryError):
    """A schema breaks the compatibility level of its subject. No record was sent."""
