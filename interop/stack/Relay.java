import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** A Flink job that copies a topic's values exactly once: `Relay BOOTSTRAP INPUT OUTPUT`. */
public class Relay {
    public static void main(String[] arguments) throws Exception {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(arguments[0])
            .setTopics(arguments[1])
            .setGroupId("relay")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var records = KafkaRecordSerializationSchema.<String>builder()
            .setTopic(arguments[2])
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setRecordSerializer(records)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("relay")
            // Flink's default of an hour is beyond the brokers' transaction.max.timeout.ms, as with Apache Kafka.
            .setProperty("transaction.timeout.ms", "600000")
            .build();
        var job = StreamExecutionEnvironment.createLocalEnvironment(2);
        job.enableCheckpointing(1000);
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "input").sinkTo(sink);
        job.execute("relay");
    }
}
