import io.klog.Cursor;
import io.klog.KlogLog;
import io.klog.KlogManager;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/**
 * Usage: FirstCall DIR [ROUNDS]. Compares the CPU time of a short program over the default backend and over JNI, on the JDK that runs
 * this. Prints "row|klog|other" for each round, in ms. Compile it first, because the measured processes use its class path.
 */
public class FirstCall {
    /** Opens a manager, appends, reads and closes. Prints the CPU time of its process in ms, including the JVM's start. */
    static final class ShortProgram {
        public static void main(String[] args) {
            try (KlogManager manager = KlogManager.open(Path.of(args[0])); KlogLog log = manager.logOrCreate("orders", 0)) {
                long offset = log.append(null, new byte[100]);
                try (Cursor cursor = log.cursor(offset)) {
                    if (cursor.next().valueSize() != 100) {
                        throw new IllegalStateException("the record has changed");
                    }
                }
            }
            System.out.println(ProcessHandle.current().info().totalCpuDuration().orElseThrow().toMillis());
        }
    }

    private static long cpuMillis(Path dir, String backend) throws IOException, InterruptedException {
        List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "--enable-native-access=ALL-UNNAMED", "-Dklog.backend=" + backend, "-Dklog.cache.dir=" + dir.resolve("natives"),
                "-cp", System.getProperty("java.class.path"), ShortProgram.class.getName()));
        command.add(Files.createTempDirectory(dir, backend).toString());
        Process process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        String output = new String(process.getInputStream().readAllBytes());
        if (process.waitFor() != 0) {
            throw new IllegalStateException("the program failed over " + backend);
        }
        return Long.parseLong(output.trim());
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        Path dir = Files.createDirectories(Path.of(args[0]));
        int rounds = args.length > 1 ? Integer.parseInt(args[1]) : 9;
        // The first start extracts the native library.
        cpuMillis(dir, "jni");
        for (int round = 0; round < rounds; round++) {
            System.out.printf("Java first call, CPU ms / JNI|%d|%d%n", cpuMillis(dir, "auto"), cpuMillis(dir, "jni"));
        }
    }
}
