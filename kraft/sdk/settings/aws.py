"""Reads the JAAS options of AWS's library for Java clients, aws-msk-iam-auth."""

from typing import Final

from kraft.client.errors import SettingsError
from kraft.client.security.aws_iam import AwsIdentity, default_region
from kraft.sdk.settings.jaas import parse_jaas
from kraft.sdk.settings.keywords import ClientSettings

_WITHOUT_EFFECT: Final = frozenset({"awsMaxRetries", "awsMaxBackOffTimeMs", "awsAddDefaultProviders"})
"""The client retries as for any token, and never replaces a profile or a role by the default credentials."""


def aws_identity_of(settings: ClientSettings) -> AwsIdentity:
    """The identity for AWS_MSK_IAM. Raises SettingsError for JAAS options that the client cannot obey."""
    options = parse_jaas(settings["sasl_jaas_config"]).options if "sasl_jaas_config" in settings else {}
    identity = AwsIdentity(
        settings.get("sasl_aws_region") or default_region(settings.get("bootstrap_servers", "")),
        profile=options.pop("awsProfileName", ""),
        role_arn=options.pop("awsRoleArn", ""),
        session_name=options.pop("awsRoleSessionName", ""),
        external_id=options.pop("awsRoleExternalId", ""),
        sts_region=options.pop("awsStsRegion", ""),
        is_logged=options.pop("awsDebugCreds", "") == "true",
    )
    if identity.profile and identity.role_arn:
        raise SettingsError("sasl.jaas.config has both awsProfileName and awsRoleArn. Remove one of them.")
    if identity.external_id and not identity.role_arn:
        raise SettingsError(
            "sasl.jaas.config: awsRoleExternalId needs awsRoleArn. An AWS profile has its own external_id."
        )
    if "awsMskRegionProvider" in options:
        raise SettingsError(
            "sasl.jaas.config: awsMskRegionProvider names a Java class. Remove it, and set sasl.aws.region."
        )
    for unknown in sorted(options.keys() - _WITHOUT_EFFECT):
        raise SettingsError(
            f"sasl.jaas.config: {unknown[:40]} is not supported. Put such options into an AWS profile."
        )
    return identity
