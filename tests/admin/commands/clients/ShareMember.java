import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Acknowledges the records of a topic until stdin has a byte. Arguments: bootstrap servers, group, topic. */
public class ShareMember {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1], "client.id", "java");
        var text = new StringDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of(arguments[2]));
            while (System.in.available() == 0) {
                consumer.poll(Duration.ofMillis(200));
            }
        }
    }
}
