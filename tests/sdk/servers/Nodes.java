import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

/** Formats and runs a node for each properties file. Nodes in one JVM share their classes and compiled code. */
public class Nodes {
    public static void main(String[] files) {
        String cluster = "--cluster-id=" + Uuid.randomUuid();
        try {
            for (String file : files) {
                StorageTool.execute(new String[] {"format", cluster, "--config", file}, System.out);
                new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file), false), Time.SYSTEM).startup();
            }
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1); // the threads of earlier nodes would keep the JVM alive
        }
        System.out.println("All nodes started");
    }
}
