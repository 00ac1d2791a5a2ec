import io.prometheus.jmx.JmxCollector;
import io.prometheus.metrics.exporter.httpserver.HTTPServer;
import io.prometheus.metrics.instrumentation.jvm.JvmMetrics;
import io.prometheus.metrics.model.registry.PrometheusRegistry;
import java.io.File;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

/** Runs a node with JMX exporters. Arguments: cluster id, properties, and a port and rules for each exporter. */
public class ScrapedNode {
    public static void main(String[] arguments) {
        try {
            for (int at = 2; at < arguments.length; at += 2) {
                PrometheusRegistry registry = new PrometheusRegistry();
                JvmMetrics.builder().register(registry);
                new JmxCollector(new File(arguments[at + 1])).register(registry);
                int port = Integer.parseInt(arguments[at]);
                HTTPServer.builder().hostname("127.0.0.1").port(port).registry(registry).buildAndStart();
            }
            String[] format = {"format", "--cluster-id=" + arguments[0], "--config", arguments[1]};
            StorageTool.execute(format, System.out);
            new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(arguments[1]), false), Time.SYSTEM).startup();
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.out.println("The node has started");
    }
}
