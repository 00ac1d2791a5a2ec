"""Reads how busy the brokers are."""

from collections.abc import Iterable

from kafkawire.private.load import DESCRIBE_LOAD, BrokerLoad
from kraft.admin.operations.errors import FailureKind
from kraft.admin.operations.requests import BrokerResponses, ask_knowing_brokers
from kraft.admin.operations.target import Target


async def describe_loads(target: Target, brokers: Iterable[int]) -> BrokerResponses[BrokerLoad]:
    """The loads of the brokers that report one. Apache Kafka and older releases do not, which is no failure.

    A denial is no failure either: an older broker denies an unknown call to everybody who lacks ALTER.
    """
    asked = await ask_knowing_brokers(target, brokers, DESCRIBE_LOAD)
    failures = {
        broker: failure
        for broker, failure in asked.failures.items()
        if failure.kind is not FailureKind.DENIED
    }
    return BrokerResponses(asked.responses, failures)
