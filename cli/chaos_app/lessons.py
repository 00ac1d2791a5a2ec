"""The usual cause of a finding, and its remedy in the program's client library. A core."""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from cli.chaos_app.comparison import Flaw
from cli.chaos_app.traffic import ALL_REPLICAS, Traffic

_LIBRARIES: Final = {
    "faststream": "FastStream",
    "faust": "faust",
    "quix": "Quix Streams",
    "streamthread": "Kafka Streams",
    "aiokafka": "aiokafka",
    "kafka-python": "kafka-python",
    "rdkafka": "librdkafka",
    "confluent-kafka": "librdkafka",
    "apache-kafka-java": "Java",
    "kafkajs": "KafkaJS",
    "sarama": "Sarama",
    "kgo": "franz-go",
    "kraft": "kraft",
}
"""Libraries by a part of a client's id or software name. A framework comes before the client that it uses."""


class Mistake(NamedTuple):
    """`remedy` holds for any client. `in_library` says how some libraries spell it."""

    cause: str
    remedy: str
    in_library: Mapping[str, str] = {}

    def remedy_for(self, client_names: Collection[str]) -> str:
        """The remedy, with the words of the library that these names point to."""
        names = " ".join(client_names).lower()
        for mark, library in _LIBRARIES.items():
            if mark in names.replace("confluent-kafka-python", "rdkafka") and library in self.in_library:
                return f"{self.remedy} With {library}: {self.in_library[library]}."
        return self.remedy


STARTS_AT_END: Final = Mistake(
    "Where its group has no commit yet, the program starts at the end of a partition. After a restart, it "
    "skips the records that it had not finished, and those that arrived meanwhile.",
    "Read in a consumer group, and start at the beginning: auto.offset.reset=earliest.",
    {
        "FastStream": 'give the subscriber a group_id and auto_offset_reset="earliest"',
        "Quix Streams": 'pass auto_offset_reset="earliest" to Application',
        "aiokafka": 'pass auto_offset_reset="earliest"',
        "kafka-python": 'pass auto_offset_reset="earliest"',
        "KafkaJS": "subscribe with fromBeginning: true",
        "Sarama": "set Consumer.Offsets.Initial = sarama.OffsetOldest",
        "franz-go": "use kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())",
    },
)
EARLY_COMMIT: Final = Mistake(
    "The program commits a record's offset before the result is stored. After a crash in between, "
    "nobody reads that record again.",
    "Commit only after the result is stored.",
    {
        "FastStream": "give the subscriber ack_policy=AckPolicy.NACK_ON_ERROR",
        "aiokafka": "pass enable_auto_commit=False, await each send's result, and then call commit()",
        "kafka-python": "pass enable_auto_commit=False, call get() on each send's future, and then commit()",
        "librdkafka": "set enable.auto.commit=false, call flush(), check each delivery, and then commit()",
        "Java": "set enable.auto.commit=false, call get() on each send's future, and then commitSync()",
        "KafkaJS": "await each send inside eachMessage",
        "Sarama": "call MarkMessage after SendMessage has succeeded",
        "franz-go": "use kgo.AutoCommitMarks(), and call MarkCommitRecords after ProduceSync",
        "kraft": "await each send inside the loop over the records",
    },
)
IGNORED_ERROR: Final = Mistake(
    "A write has failed, and the program has committed the input all the same. It does not check the "
    "result of the write, or only logs the error.",
    "Check the result of each write. After a failure, try again or exit, but do not commit.",
    {
        "FastStream": "give the subscriber ack_policy=AckPolicy.NACK_ON_ERROR",
        "aiokafka": "use send_and_wait(), and let its exception end the program",
        "kafka-python": "call get() on each send's future",
        "librdkafka": "flush() also returns after a failure, so check each delivery report (on_delivery)",
        "Java": "call get() on each send's future, since flush() reports no failure",
        "KafkaJS": "await each send, and let its error leave eachMessage",
        "Sarama": "use a SyncProducer, and return from ConsumeClaim after an error",
        "franz-go": "check ProduceSync(…).FirstErr()",
    },
)
WEAK_ACKS: Final = Mistake(
    "The producer does not wait until the followers have a record. If the leader fails, the record is gone.",
    "Set acks=all.",
    {
        "FastStream": "pass enable_idempotence=True to KafkaBroker",
        "faust": "set producer_acks=-1",
        "aiokafka": "pass enable_idempotence=True, which implies it",
        "kafka-python": 'pass acks="all"',
        "KafkaJS": "leave acks at its default, -1",
        "Sarama": "set Producer.RequiredAcks = sarama.WaitForAll",
        "franz-go": "leave kgo.RequiredAcks at its default",
    },
)
PLAIN_RETRIES: Final = Mistake(
    "The producer retries without idempotence. A retried record can be stored twice, or after later records.",
    "Set enable.idempotence=true.",
    {
        "FastStream": "pass enable_idempotence=True to KafkaBroker",
        "aiokafka": "pass enable_idempotence=True",
        "kafka-python": "pass enable_idempotence=True",
        "KafkaJS": "create the producer with idempotent: true and maxInFlightRequests: 1",
        "Sarama": "set Producer.Idempotent = true and Net.MaxOpenRequests = 1",
        "franz-go": "leave out kgo.DisableIdempotentWrite()",
    },
)
_IN_TRANSACTIONS: Final = {
    "faust": 'set processing_guarantee="exactly_once"',
    "Quix Streams": 'pass processing_guarantee="exactly-once" to Application',
    "Kafka Streams": "set processing.guarantee=exactly_once_v2",
    "aiokafka": "call send_offsets_to_transaction() in place of commit()",
    "librdkafka": "call send_offsets_to_transaction() in place of commit()",
    "Java": "call sendOffsetsToTransaction() in place of commitSync()",
    "KafkaJS": "call the transaction's sendOffsets()",
    "Sarama": "call AddMessageToTxn()",
    "franz-go": "use a GroupTransactSession",
    "kraft": "use the topic's process()",
}
SEPARATE_COMMIT: Final = Mistake(
    "The program stores a result and commits its offset in two steps. After a failure in between, it "
    "stores the result again.",
    "Commit the offsets in the transaction that writes the results. For a database, make each write "
    "idempotent, as an upsert by the record's id is.",
    _IN_TRANSACTIONS,
)
SEPARATE_STATE: Final = Mistake(
    "The program's state, such as a total, is not stored together with its offsets. After a restart, the "
    "state lacks some records, or counts some twice.",
    "Store state and offsets in one transaction, and load the state when a partition is assigned.",
    {library: _IN_TRANSACTIONS[library] for library in ("faust", "Quix Streams", "Kafka Streams")},
)
CONCURRENT_WORK: Final = Mistake(
    "The program works on several records of one key at once, or retries a record after later ones.",
    "Finish a key's record before the next one. If order does not matter, add --unordered.",
)
NO_RECOVERY: Final = Mistake(
    "The program neither finishes its work nor exits, or it exits again at each start. Often a client has "
    "had a fatal error, and the program goes on using it.",
    "Exit after an error that the client cannot recover from, so that the program is restarted.",
)

_FAILED_WRITES: Final = ("refuse-write", "lose-leader", "retry-write", "lose-response")
_RETRIED_WRITES: Final = ("lose-leader", "retry-write", "lose-response")


def likely_mistake(fault: str, flaw: Flaw, traffic: Traffic) -> Mistake:
    """The mistake that usually lets this fault cause this flaw. The run's requests come before the usual."""
    match flaw:
        case Flaw.STUCK:
            return NO_RECOVERY
        case Flaw.REPEATED:
            return PLAIN_RETRIES if fault in _RETRIED_WRITES else SEPARATE_COMMIT
        case Flaw.REORDERED:
            return PLAIN_RETRIES if fault in _RETRIED_WRITES else CONCURRENT_WORK
        case Flaw.EXTRA:
            return SEPARATE_STATE
    if traffic.has_skipped:
        return STARTS_AT_END
    if fault == "lose-leader" and traffic.weakest_acks != ALL_REPLICAS:
        return WEAK_ACKS
    if flaw is Flaw.WRONG:
        return SEPARATE_STATE
    return IGNORED_ERROR if fault in _FAILED_WRITES else EARLY_COMMIT
