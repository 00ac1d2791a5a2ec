"""The state and the links that most parts of a broker need."""

from collections.abc import Callable

import msgspec

from kraft.process.clock import Clock
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.registration import BrokerIdentity
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.stalls import StallDetector
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.stepping.turns import Turns
from replication.replicas import Replicas


class BrokerBase(msgspec.Struct, frozen=True):
    """The collaborators from which the parts are built."""

    identity: BrokerIdentity
    configuration: BrokerConfiguration
    directories: LogDirectories
    clock: Clock
    on_failure: Callable[[BaseException], None]
    metadata: MetadataCache
    turns: Turns
    controller: ControllerClient
    stalls: StallDetector
    broker_links: BrokerLinks
    replicas: Replicas
