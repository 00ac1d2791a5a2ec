"""A user's test with the pytest fixture, which the installed wheel provides."""

import ctypes
import re
import socket
import warnings

import kraft

REFUSED_RESTART = re.compile(r"cannot heal .* cannot listen on (\S+):(\d+): address already in use")


def test_records_survive_a_killed_leader_a_pause_and_a_restart(kafka: kraft.testing.Cluster) -> None:
    try:
        check_records_survive_faults(kafka)
    except kraft.testing.ClusterError as error:
        if not is_listener_left_in_wine(error):
            raise
        warnings.warn(f"a killed node's port still listens; trying one new cluster: {error}", stacklevel=1)
        with kraft.testing.Cluster(brokers=3) as second_cluster:
            check_records_survive_faults(second_cluster)


def is_listener_left_in_wine(error: Exception) -> bool:
    """Whether a node could not restart under Wine because its port still has a listener.

    After about one in sixty kills of a busy process, Wine 8 keeps that process's listening socket open.
    A plain loop of `select` and `accept` shows this too. No node can then restart on that port.
    """
    refused = REFUSED_RESTART.match(str(error))
    if refused is None or not hasattr(ctypes.CDLL("ntdll"), "wine_get_version"):
        return False
    with socket.socket() as probe:
        probe.settimeout(10)
        try:
            probe.connect((refused[1], int(refused[2])))
        except ConnectionRefusedError:
            return False
        except TimeoutError:  # the listener's backlog is full
            pass
    return True


def check_records_survive_faults(kafka: kraft.testing.Cluster) -> None:
    name = kafka.topic("orders")
    with kraft.sync.connect(kafka.bootstrap_servers) as client:
        orders = client.topic(name, value=str)
        orders.send("tea")
        killed = kafka.leader(name)
        killed.kill()
        orders.send("milk")
        successor = kafka.leader(name)
        assert successor.node_id != killed.node_id
        killed.heal()
        successor.pause()
        successor.resume()
        successor.stop()
        assert "node.signalled" in kafka.logs() or "node.stopped" in kafka.logs()
        orders.send("sugar")
    assert kafka.values(name, value=str) == ["tea", "milk", "sugar"]
