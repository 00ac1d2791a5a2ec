"""The node behind the stand-ins, and an environment that keeps AWS's libraries on this machine."""

import os
import ssl

import pytest
import trustme

from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import NodePlan
from tests.admin.hosted.stand_ins import running
from tests.sdk.servers.entering import entered


@pytest.fixture(scope="module", autouse=True)
def aws_credentials(tmp_path_factory):
    """The only place in which AWS's signer may look for credentials."""
    path = tmp_path_factory.mktemp("aws") / "credentials"
    with pytest.MonkeyPatch.context() as patch:
        for name in [each for each in os.environ if each.startswith("AWS_")]:
            patch.delenv(name)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        patch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(path))
        patch.setenv("AWS_CONFIG_FILE", os.devnull)
        patch.setenv("BOTO_CONFIG", os.devnull)
        yield path


@pytest.fixture(scope="module")
def hosted(tmp_path_factory):
    port = reserve_port()
    node = NodePlan(1, "controller,broker", port, reserve_port(), (port, reserve_port()))
    with entered(running(node, tmp_path_factory.mktemp("hosted"), {})) as plan:
        yield plan


@pytest.fixture
def tls(tmp_path):
    """A stand-in's context. Its authority is `ca.pem` in `tmp_path`."""
    authority = trustme.CA()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1", "localhost").configure_cert(tls)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    return tls
