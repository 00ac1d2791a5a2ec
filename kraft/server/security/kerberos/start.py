"""Prepares a node's process for Kerberos."""

import os
import tempfile

from kraft.server.config import ConfigError, NodeConfig
from metadata.configs.sasl_keys import KRB5_FILE


def prepare_kerberos(config: NodeConfig) -> None:
    """Set the library's variables, and try each listener's keytab and rules. Raises ConfigError."""
    if krb5_file := config.settings[KRB5_FILE]:  # mirrors need it too
        os.environ["KRB5_CONFIG"] = os.path.abspath(str(krb5_file))
    for name, listener in config.sasl.listeners.items():
        if listener.kerberos is None:
            continue
        try:
            from kraft.server.security.kerberos.acceptor import Acceptor

            _choose_replay_folder()
            Acceptor(listener.kerberos).check()
        except (ImportError, OSError, ValueError) as error:
            raise ConfigError(f"listener {name} cannot use Kerberos: {error}.") from None


def _choose_replay_folder() -> None:
    """Raises OSError or ValueError. Without its file of used tickets, the library refuses every login.

    The library's default is /var/tmp, which a container may not write. In a log directory, a full disk would
    lock out the administrator who comes to delete records.
    """
    folder = os.environ.get("KRB5RCACHEDIR") or tempfile.gettempdir()
    os.environ["KRB5RCACHEDIR"] = folder
    if not os.path.isdir(folder) or not os.access(folder, os.W_OK):
        raise ValueError(f"cannot write the replay cache in {folder}. Set KRB5RCACHEDIR to another folder")
