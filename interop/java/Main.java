import java.io.IOException;
import java.io.InputStream;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BiConsumer;

/** Runs all steps with Apache Kafka's Java client. interop/README.md describes the output. */
public final class Main {
    private Main() {}

    public static void main(String[] arguments) throws IOException {
        run(arguments, (testbed, steps) -> {});
    }

    /** Run the steps that every release of the client can do, then `more`. */
    static void run(String[] arguments, BiConsumer<Testbed, Steps> more) throws IOException {
        Map<String, String> options = options(arguments);
        Steps steps = new Steps();
        steps.library("org.apache.kafka:kafka-clients", version());
        int replicas = Integer.parseInt(options.get("--replication-factor"));
        try (Testbed testbed = new Testbed(options.get("--bootstrap"), options.get("--prefix"), replicas)) {
            new Records(testbed).walk(steps);
            new Groups(testbed).walk(steps);
            new Transactions(testbed).walk(steps);
            new Topics(testbed).walk(steps);
            new Administration(testbed).walk(steps);
            more.accept(testbed, steps);
        }
    }

    static String version() throws IOException {
        try (InputStream said = Main.class.getResourceAsStream("/kafka/kafka-version.properties")) {
            Properties properties = new Properties();
            properties.load(said);
            return properties.getProperty("version");
        }
    }

    private static Map<String, String> options(String[] arguments) {
        Map<String, String> options = new HashMap<>();
        for (int index = 0; index + 1 < arguments.length; index += 2) {
            options.put(arguments[index], arguments[index + 1]);
        }
        options.putIfAbsent("--prefix", "java-" + ThreadLocalRandom.current().nextInt(1_000_000));
        options.putIfAbsent("--replication-factor", "1");
        return options;
    }
}
