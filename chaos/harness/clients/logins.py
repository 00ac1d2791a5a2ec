"""The users of a secure run. No client is a super user, so ACLs decide each request."""

from pathlib import Path

from chaos.harness.clients.tasks import ClientRole, Task
from kraft.credentials.client_forms import ClientLogin
from kraft.sdk.settings import parse_settings


def user_of(role: ClientRole) -> str:
    """The user of a client. The run lets `writer` read what copiers copy."""
    return "writer" if role in (ClientRole.PRODUCE, ClientRole.COPY) else "reader"


def login_of(task: Task) -> ClientLogin | None:
    """The client's login, or None if the run is not secure."""
    if not task.logins:
        return None
    return stored_login(task.logins, user_of(task.role), task.bootstrap)


def stored_login(directory: str, user: str, bootstrap: str) -> ClientLogin:
    """A user's login, from the files that the run's cluster has written for its clients."""
    settings = parse_settings(Path(directory, f"{user}.kraft.properties"), {})
    return ClientLogin(bootstrap, user, settings["sasl_password"], Path(settings["ssl_truststore_location"]))
