"""Key stores and properties files for Java's clients, made as their users make them."""

import subprocess
from pathlib import Path

from interop.jvm import SHORT_LIVED
from interop.security.credentials import CLIENT, STORE_PASSWORD, STRANGER
from interop.security.servers import ALLOWED_URLS, LOGIN_PACKAGE
from interop.shared.cases import Case

_SUFFIXES = {"JKS": ".jks", "PKCS12": ".p12"}


def write_stores(credentials: Path) -> None:
    """Add trust stores of both types, and JKS key stores, to the folder of `write_credentials`."""

    def keytool(*arguments: str) -> None:
        command = ["keytool", *(f"-J{option}" for option in SHORT_LIVED), *arguments, "-noprompt"]
        subprocess.run(command, cwd=credentials, check=True, capture_output=True)

    for authority in ("ca", "other-ca"):
        for kind, suffix in _SUFFIXES.items():
            store = ["-keystore", authority + suffix, "-storetype", kind, "-storepass", STORE_PASSWORD]
            keytool("-importcert", "-alias", authority, "-file", f"{authority}.pem", *store)
    for owner in (CLIENT, STRANGER):
        source = ["-srckeystore", f"{owner}.p12", "-srcstorepass", STORE_PASSWORD]
        store = ["-destkeystore", f"{owner}.jks", "-deststoretype", "JKS", "-deststorepass", STORE_PASSWORD]
        keytool("-importkeystore", *source, *store)


def token_option(credentials: Path) -> str:
    """The JVM option that lets a client read its token from a file."""
    return f"{ALLOWED_URLS}=" + ",".join(f"file:{credentials / owner}.jwt" for owner in (CLIENT, STRANGER))


def properties(case: Case, store: str, token_file: Path) -> str:
    """A case's settings in Java's form, with stores of the type `store`."""
    settings = {"security.protocol": case.protocol}
    for role, pem in (("truststore", case.ca), ("keystore", case.certificate)):
        if pem:
            settings[f"ssl.{role}.type"] = store
            settings[f"ssl.{role}.location"] = str(Path(pem).with_suffix(_SUFFIXES[store]))
            settings[f"ssl.{role}.password"] = STORE_PASSWORD
    if case.mechanism:
        module = "plain.PlainLoginModule" if case.mechanism == "PLAIN" else "scram.ScramLoginModule"
        login = f'{module} required username="{case.username}" password="{case.password}"'
        if case.token:
            login = "oauthbearer.OAuthBearerLoginModule required"
            handler = f"{LOGIN_PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler"
            settings["sasl.login.callback.handler.class"] = handler
            settings["sasl.oauthbearer.token.endpoint.url"] = f"file:{token_file}"
        settings |= {"sasl.mechanism": case.mechanism, "sasl.jaas.config": f"{LOGIN_PACKAGE}.{login};"}
    return "".join(f"{key}={value}\n" for key, value in settings.items())
