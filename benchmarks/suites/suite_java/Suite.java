import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The suite with Java's client. benchmarks/suites/__init__.py describes the tests. */
public class Suite {
    static final List<String> VALUES = IntStream.range(0, 10).mapToObj(String::valueOf).toList();
    static final Duration POLL = Duration.ofMillis(10);
    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
            for (int number = 1; number <= Integer.parseInt(arguments[1]); number++) {
                String name = "test-" + number;
                int members = number % 25 == 0 ? 2 : 1;
                admin.createTopics(List.of(new NewTopic(name, members, (short) 1))).all().get();
                write(name, number % 10 == 0);
                read(name, number % 5 == 0, members);
                admin.deleteTopics(List.of(name)).all().get();
            }
        }
    }

    static void write(String name, boolean isTransactional) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
        if (isTransactional) settings.put("transactional.id", name);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            for (String value : VALUES) producer.send(new ProducerRecord<>(name, value));
            if (isTransactional) producer.commitTransaction();
            producer.flush();
        }
    }

    static KafkaConsumer<String, String> member(String name) {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", bootstrap, "group.id", name, "auto.offset.reset", "earliest");
        var member = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(name));
        return member;
    }

    static void read(String name, boolean commits, int members) {
        try (var first = member(name)) {
            List<String> values = new ArrayList<>();
            while (values.size() < VALUES.size()) first.poll(POLL).forEach(each -> values.add(each.value()));
            values.sort(null);
            if (!values.equals(VALUES)) throw new AssertionError(name + " read " + values);
            if (commits) first.commitSync();
            if (members == 1) return;
            try (var second = member(name)) {
                while (second.assignment().isEmpty()) {
                    first.poll(POLL);
                    second.poll(POLL);
                }
            }
        }
    }
}
