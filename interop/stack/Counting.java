import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts numbers by their last digit: `Counting PROPERTIES INPUT OUTPUT`.
 *
 * The n-th number that ends in d gives 10 (n - 1) + d. With exact counts, the input 0 to N gives 0 to N.
 */
public class Counting {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        try (var file = new FileReader(arguments[0])) {
            settings.load(file);
        }
        var builder = new StreamsBuilder();
        builder.stream(arguments[1], Consumed.with(Serdes.String(), Serdes.String()))
            .groupBy((key, number) -> Long.parseLong(number) % 10, Grouped.with(Serdes.Long(), Serdes.String()))
            .count()
            .toStream()
            .mapValues((digit, count) -> Long.toString(10 * (count - 1) + digit))
            .to(arguments[2], Produced.with(Serdes.Long(), Serdes.String()));
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
