import java.io.IOException;
import java.util.Map;

/** A group member in its own process, to be killed. The process exits when its standard input closes. */
final class Vanishing {
    private Vanishing() {}

    /** Start the member's process. */
    static Process start(Testbed testbed, String group, String topic) throws Exception {
        return new ProcessBuilder(
                        ProcessHandle.current().info().command().orElse("java"),
                        "-Xmx64m", "-cp", System.getProperty("java.class.path"),
                        "Vanishing", testbed.bootstrap, group, topic)
                .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                .redirectError(ProcessBuilder.Redirect.DISCARD)
                .start();
    }

    public static void main(String[] arguments) {
        try (Testbed testbed = new Testbed(arguments[0], "", 1);
                Member member = new Member(testbed, arguments[1], arguments[2], Map.of())) {
            Thread watcher = new Thread(() -> {
                try {
                    System.in.read();
                } catch (IOException gone) {
                    // A failed read also means that the input has closed.
                }
                Runtime.getRuntime().halt(0);
            });
            watcher.setDaemon(true);
            watcher.start();
            while (true) {
                member.poll();
            }
        }
    }
}
