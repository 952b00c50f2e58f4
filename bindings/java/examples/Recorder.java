import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.TopicPartition;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Paths;

/**
 * Records each line of standard input, and keeps the newest 10 MB. The sample Replay prints them.
 * Usage: Recorder DIR
 */
public final class Recorder {
    private Recorder() {
    }

    /** Takes a directory. */
    public static void main(String[] args) {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Recorder DIR");
            System.exit(2);
        }
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).application(true).createDirs(true);
        KlogConfig config = KlogConfig.topic().set("retention.bytes", 10_000_000).set("flush.ms", 1000);
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("sample-lines", 0), new KlogLogOptions().create(true).config(config))) {
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                log.append(null, line.getBytes(UTF_8));
            }
        } catch (KlogException | IOException e) {
            System.err.println("recorder: " + e.getMessage());
            System.exit(1);
        }
    }
}
