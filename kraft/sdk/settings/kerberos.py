"""Reads the settings for Kerberos: librdkafka's and kafka-python's keywords, and Java's `Krb5LoginModule`."""

from typing import Final

from kraft.client.errors import SettingsError
from kraft.client.security.gss import keytab_path
from kraft.client.security.kerberos import KerberosIdentity, KerberosLogin, KerberosService
from kraft.sdk.settings.jaas import parse_jaas
from kraft.sdk.settings.keywords import SecuritySettings

_OF_OTHER_MECHANISMS: Final = frozenset({"sasl_username", "sasl_password", "sasl_oauth_token_provider"})


def asks_for_kerberos(settings: SecuritySettings) -> bool:
    """Whether the settings are only about Kerberos. Java and librdkafka need no mechanism for that."""
    is_named = any(name.startswith("sasl_kerberos_") for name in settings)
    return is_named and _OF_OTHER_MECHANISMS.isdisjoint(settings)


def kerberos_login(settings: SecuritySettings, timeout: float) -> KerberosLogin:
    """Keywords win over the options of JAAS. Raises SettingsError."""
    if unused := sorted(_OF_OTHER_MECHANISMS.intersection(settings)):
        raise SettingsError(f"GSSAPI takes its credentials from a keytab or from kinit. Remove {unused[0]}.")
    options = _options(settings)
    uses_keytab = options.get("useKeyTab", "true").lower() != "false"
    keytab = settings.get("sasl_kerberos_keytab") or (options.get("keyTab") if uses_keytab else None)
    identity = KerberosIdentity(
        settings.get("sasl_kerberos_principal") or options.get("principal", ""),
        keytab_path(keytab) if keytab else "",
        options.get("ticketCache", ""),
    )
    return KerberosLogin(identity, kerberos_service_of(settings), timeout)


def kerberos_service_of(settings: SecuritySettings) -> KerberosService:
    """The service principal of the brokers. Raises SettingsError."""
    names = {settings.get("sasl_kerberos_service_name", ""), _options(settings).get("serviceName", "")} - {""}
    if len(names) > 1:
        raise SettingsError("sasl_kerberos_service_name and the JAAS serviceName differ. Remove one of them.")
    name = names.pop() if names else KerberosService().name
    if "/" in name or "@" in name:
        raise SettingsError("sasl_kerberos_service_name has a host or a realm. Write a name like kafka.")
    return KerberosService(name, settings.get("sasl_kerberos_domain_name", ""))


def _options(settings: SecuritySettings) -> dict[str, str]:
    if "sasl_jaas_config" not in settings:
        return {}
    entry = parse_jaas(settings["sasl_jaas_config"])
    if "GSSAPI" not in entry.mechanisms:
        raise SettingsError("sasl.jaas.config: GSSAPI needs Krb5LoginModule. Check sasl_mechanism.")
    return entry.options
