import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.admin.SharePartitionOffsetInfo;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** The steps of share groups. Clients before 4.2 lack them, so this class starts the run. */
public final class Shares {
    private static final Map<String, String> SHORT_LOCK = Map.of("share.record.lock.duration.ms", "3000");
    private static final Function<String, AcknowledgeType> ACCEPTING = delivery -> ACCEPT;

    private final Testbed testbed;

    private Shares(Testbed testbed) {
        this.testbed = testbed;
    }

    public static void main(String[] arguments) throws IOException {
        Main.run(arguments, (testbed, steps) -> new Shares(testbed).walk(steps));
    }

    private void walk(Steps steps) {
        steps.step("share_two_members", this::twoMembers);
        steps.step("share_release", () -> new Queue(3, Map.of())
                .expect("v0:1 v1:1 v1:2 v2:1", each -> each.equals("v1:1") ? RELEASE : ACCEPT));
        steps.step("share_reject", () -> new Queue(3, Map.of())
                .expect("v0:1 v1:1 v2:1", each -> each.equals("v1:1") ? REJECT : ACCEPT));
        steps.step("share_delivery_limit", () -> new Queue(1, Map.of("share.delivery.count.limit", "2"))
                .expect("v0:1 v0:2", each -> RELEASE));
        steps.step("share_close", this::close);
        steps.step("share_lock_expiry", this::lockExpiry);
        steps.step("share_renew", this::renew);
        steps.step("share_record_limit", this::recordLimit);
        steps.step("share_read_committed", this::readCommitted);
        steps.step("share_dead_letter", this::deadLetter);
        steps.step("share_describe_group", this::describeGroup);
        steps.step("share_offsets", this::offsets);
        steps.step("share_reset_nonempty", this::resetNonempty);
    }

    /** A share group that starts at the beginning of its topic, which has one partition. */
    private final class Queue {
        private static int made;

        final String group = testbed.name("queue-" + ++made);
        final String topic;
        final TopicPartition partition;

        Queue(int records, Map<String, String> configs) throws Exception {
            Map<String, String> all = new HashMap<>(configs);
            all.put("share.auto.offset.reset", "earliest");
            List<AlterConfigOp> changes = new ArrayList<>();
            all.forEach((key, value) -> changes.add(
                    new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
            ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            testbed.admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
            topic = testbed.topic("tasks", 1); // a broker that knows the topic knows the configs too
            partition = new TopicPartition(topic, 0);
            testbed.fill(topic, 1, 0, records);
        }

        Worker worker() {
            return new Worker(testbed, group, topic, Map.of());
        }

        /** A member that gets at most this many records, and does not fetch ahead. */
        Worker strictWorker(int most) {
            return new Worker(testbed, group, topic, Map.of("share.acquire.mode", "record_limit", "max.poll.records", most));
        }

        String expect(String wanted, Function<String, AcknowledgeType> verdict) throws Exception {
            try (Worker worker = worker()) {
                worker.expect(wanted, verdict);
            }
            return null;
        }

        ShareGroupDescription described() throws Exception {
            return testbed.admin.describeShareGroups(List.of(group)).all().get().get(group);
        }

        /** The start offset and the lag, or `none`. */
        String progress() throws Exception {
            SharePartitionOffsetInfo found = testbed.admin
                    .listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec()))
                    .partitionsToOffsetInfo(group).get().get(partition);
            return found == null ? "none" : found.startOffset() + "+" + found.lag().orElse(-1L);
        }

        void reset(long offset) throws Exception {
            testbed.admin.alterShareGroupOffsets(group, Map.of(partition, offset)).all().get();
        }
    }

    private String twoMembers() throws Exception {
        Queue queue = new Queue(1, Map.of());
        try (Worker first = queue.strictWorker(1)) {
            List<ConsumerRecord<String, String>> held = first.hold();
            testbed.fill(queue.topic, 1, 1, 2);
            queue.expect("v1:1 v2:1", ACCEPTING);
            first.settle(held, ACCEPTING);
            Steps.equal(Worker.delivery(held.get(0)), "v0:1", "the held record");
        }
        return null;
    }

    private String close() throws Exception {
        Queue queue = new Queue(1, Map.of());
        try (Worker worker = queue.worker()) {
            worker.hold();
        }
        return queue.expect("v0:2", ACCEPTING);
    }

    private String lockExpiry() throws Exception {
        Queue queue = new Queue(1, SHORT_LOCK);
        try (Worker first = queue.strictWorker(1); Worker second = queue.worker()) {
            List<ConsumerRecord<String, String>> held = first.hold();
            Steps.equal(Worker.delivery(second.hold().get(0)), "v0:2", "the second delivery");
            first.settle(held, ACCEPTING);
        }
        return null;
    }

    private String renew() throws Exception {
        Queue queue = new Queue(1, SHORT_LOCK);
        try (Worker worker = queue.worker()) {
            for (int round = 0; round < 8; round++) {
                worker.settle(worker.hold(), each -> RENEW);
                Thread.sleep(500);
            }
            worker.expect("v0:1", ACCEPTING);
        }
        return null;
    }

    private String recordLimit() throws Exception {
        Queue queue = new Queue(10, Map.of());
        try (Worker worker = queue.strictWorker(3)) {
            Steps.equal(worker.hold().size(), 3, "the number of acquired records");
            return queue.expect("v3:1 v4:1 v5:1 v6:1 v7:1 v8:1 v9:1", ACCEPTING);
        }
    }

    private String readCommitted() throws Exception {
        Queue queue = new Queue(0, Map.of("share.isolation.level", "read_committed"));
        try (KafkaProducer<String, String> producer = testbed.producer(Map.of("transactional.id", queue.group))) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(queue.topic, "aborted")).get();
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(queue.topic, "committed")).get();
            producer.commitTransaction();
        }
        return queue.expect("committed:1", ACCEPTING);
    }

    private String deadLetter() throws Exception {
        String dead = "dlq." + testbed.name("dead");
        NewTopic topic = new NewTopic(dead, 1, testbed.replicas)
                .configs(Map.of("errors.deadletterqueue.group.enable", "true"));
        testbed.admin.createTopics(List.of(topic)).all().get();
        Queue queue = new Queue(2, Map.of(
                "errors.deadletterqueue.topic.name", dead, "errors.deadletterqueue.copy.record.enable", "true"));
        queue.expect("v0:1 v1:1", each -> each.equals("v1:1") ? REJECT : ACCEPT);
        ConsumerRecord<String, String> letter = testbed.read(dead, 1, 1, "read_uncommitted").get(0);
        Steps.equal(letter.key() + "=" + letter.value(), "k1=v1", "the dead letter");
        Map.of("topic", queue.topic, "partition", "0", "offset", "1", "group", queue.group, "delivery.count", "1")
                .forEach((name, wanted) -> Steps.equal(
                        new String(letter.headers().lastHeader("__dlq.errors." + name).value()), wanted, name));
        return null;
    }

    private String describeGroup() throws Exception {
        Queue queue = new Queue(1, Map.of());
        try (Worker worker = queue.worker()) {
            worker.hold();
            ShareGroupDescription found = queue.described();
            Steps.equal(found.groupState().toString(), "Stable", "the state");
            Steps.equal(found.members().stream().map(each -> each.assignment().topicPartitions()).toList(),
                    List.of(Set.of(queue.partition)), "the assignment");
        }
        return null;
    }

    private String offsets() throws Exception {
        Queue queue = new Queue(3, Map.of());
        queue.expect("v0:1 v1:1 v2:1", ACCEPTING);
        Testbed.until("an empty group", () -> queue.described().members().isEmpty());
        testbed.fill(queue.topic, 1, 3, 2);
        // Kafka stores a new start offset only with a later acknowledgement, so only the lag is compared.
        Testbed.until("a lag of 2", () -> queue.progress().endsWith("+2"));
        queue.reset(2);
        Steps.equal(queue.progress(), "2+3", "the progress after the reset");
        queue.expect("v2:1 v3:1 v4:1", ACCEPTING);
        Testbed.until("an empty group", () -> queue.described().members().isEmpty());
        testbed.admin.deleteShareGroupOffsets(queue.group, Set.of(queue.topic)).all().get();
        Steps.equal(queue.progress(), "none", "the progress after the deletion");
        testbed.admin.deleteShareGroups(List.of(queue.group)).all().get();
        return null;
    }

    private String resetNonempty() throws Exception {
        Queue queue = new Queue(1, Map.of());
        try (Worker worker = queue.worker()) {
            worker.hold();
            queue.reset(0);
        }
        return null;
    }
}
