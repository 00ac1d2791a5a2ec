import io.apicurio.registry.serde.avro.AvroKafkaDeserializer;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import java.util.HexFormat;
import java.util.Map;
import org.apache.avro.generic.GenericRecord;

/** Takes a registry, a topic and a value in hex. Prints the value as JSON, and serialized again. */
public class AvroEcho {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "apicurio.registry.url", arguments[0],
            "apicurio.registry.as-confluent", true,
            "apicurio.registry.use-id", "contentId",
            "apicurio.registry.headers.enabled", false,
            "apicurio.registry.auto-register", true);
        var reader = new AvroKafkaDeserializer<GenericRecord>();
        var writer = new AvroKafkaSerializer<GenericRecord>();
        reader.configure(settings, false);
        writer.configure(settings, false);
        GenericRecord value = reader.deserialize(arguments[1], HexFormat.of().parseHex(arguments[2]));
        System.out.println(value);
        System.out.println(HexFormat.of().formatHex(writer.serialize(arguments[1], value)));
    }
}
