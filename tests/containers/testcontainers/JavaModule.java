import com.github.dockerjava.api.model.Bind;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/**
 * Uses Testcontainers' Kafka module: {@code JavaModule IMAGE apache|confluent VOLUME}.
 * The first container gets the records. A second container, on the same volume, must have them.
 */
public class JavaModule {
    static final int COUNT = 100;

    record Started(GenericContainer<?> container, String servers) implements AutoCloseable {
        public void close() {
            container.stop();
        }
    }

    static Started start(String name, String kind, String volume) {
        var image = DockerImageName.parse(name);
        GenericContainer<?> container;
        Supplier<String> servers;
        if (kind.equals("apache")) {
            var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
            container = kafka;
            servers = kafka::getBootstrapServers;
        } else {
            var kafka = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"));
            container = kafka;
            servers = kafka::getBootstrapServers;
        }
        var bind = Bind.parse(volume + ":/var/lib/kafka/data");
        container.withCreateContainerCmdModifier(command -> command.getHostConfig().withBinds(bind));
        container.withStartupTimeout(Duration.ofMinutes(5)).start();
        return new Started(container, servers.get());
    }

    public static void main(String[] arguments) throws Exception {
        try (var first = start(arguments[0], arguments[1], arguments[2]);
                var producer = new KafkaProducer<>(
                        Map.<String, Object>of("bootstrap.servers", first.servers()),
                        new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < COUNT; number++) {
                producer.send(new ProducerRecord<>("numbers", String.valueOf(number))).get();
            }
        }
        var numbers = new ArrayList<String>();
        try (var second = start(arguments[0], arguments[1], arguments[2]);
                var consumer = new KafkaConsumer<>(
                        Map.<String, Object>of("bootstrap.servers", second.servers(), "group.id", "numbers",
                                "auto.offset.reset", "earliest"),
                        new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("numbers"));
            for (int attempt = 0; attempt < 60 && numbers.size() < COUNT; attempt++) {
                consumer.poll(Duration.ofSeconds(1)).forEach(each -> numbers.add(each.value()));
            }
        }
        System.out.println(String.join(" ", numbers));
    }
}
