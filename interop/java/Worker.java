import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member of a share group that acknowledges each record explicitly. */
final class Worker implements AutoCloseable {
    private static final Duration QUIET = Duration.ofSeconds(1);

    private final KafkaShareConsumer<String, String> consumer;

    Worker(Testbed testbed, String group, String topic, Map<String, ?> more) {
        Map<String, Object> all = testbed.settings(more);
        all.put("group.id", group);
        all.put("share.acknowledgement.mode", "explicit");
        consumer = new KafkaShareConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
    }

    /** A delivery as `value:count`. */
    static String delivery(ConsumerRecord<String, String> record) {
        return record.value() + ":" + record.deliveryCount().orElseThrow();
    }

    List<ConsumerRecord<String, String>> poll() {
        List<ConsumerRecord<String, String>> found = new ArrayList<>();
        consumer.poll(Testbed.POLL).forEach(found::add);
        return found;
    }

    /** Wait for the next records, and leave them unacknowledged. */
    List<ConsumerRecord<String, String>> hold() throws Exception {
        List<ConsumerRecord<String, String>> found = new ArrayList<>();
        Testbed.until("a record", () -> found.addAll(poll()));
        return found;
    }

    /** Acknowledge the records, and throw the broker's error. */
    void settle(List<ConsumerRecord<String, String>> records, Function<String, AcknowledgeType> verdict) {
        records.forEach(record -> consumer.acknowledge(record, verdict.apply(delivery(record))));
        for (Optional<KafkaException> error : consumer.commitSync().values()) {
            if (error.isPresent()) {
                throw error.get();
            }
        }
    }

    /** Acknowledge deliveries, and expect exactly the given ones, in any order. */
    void expect(String wanted, Function<String, AcknowledgeType> verdict) throws Exception {
        List<String> seen = new ArrayList<>();
        while (seen.size() < wanted.split(" ").length) {
            List<ConsumerRecord<String, String>> records = hold();
            records.forEach(record -> seen.add(delivery(record)));
            settle(records, verdict);
        }
        consumer.poll(QUIET).forEach(record -> seen.add(delivery(record)));
        seen.sort(null);
        Steps.equal(String.join(" ", seen), wanted, "the list of deliveries");
    }

    @Override
    public void close() {
        consumer.close();
    }
}
