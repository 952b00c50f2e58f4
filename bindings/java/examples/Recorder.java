import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Paths;

/**
 * Records each line of standard input, and keeps the newest that fit in 10 MB. The samples Replay and Follow print them.
 * Usage: Recorder DIR
 */
public final class Recorder {
    private Recorder() {
    }

    /** Returns the bytes before the next newline, or null at the end. A Reader would replace bytes that are not text. */
    private static byte[] readLine(InputStream input) throws IOException {
        ByteArrayOutputStream line = new ByteArrayOutputStream();
        for (int next = input.read(); next != -1; next = input.read()) {
            if (next == '\n') {
                return line.toByteArray();
            }
            line.write(next);
        }
        return line.size() == 0 ? null : line.toByteArray();
    }

    /** Takes a directory. */
    public static void main(String[] args) {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Recorder DIR");
            System.exit(2);
        }
        // A recorder must keep running, so it gives up its oldest records, and damaged ones that it finds at its start.
        KlogConfig config = KlogConfig.broker()
                .set("klog.dir.max.bytes", 10_000_000).set("klog.on.full", "delete").set("klog.on.corruption", "salvage");
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true).config(config);
        try (KlogManager manager = KlogManager.open(options); KlogLog log = manager.logOrCreate("sample-lines", 0)) {
            for (byte[] line = readLine(System.in); line != null; line = readLine(System.in)) {
                log.append(null, line);
            }
        } catch (KlogException | IOException e) {
            System.err.println("recorder: " + e.getMessage());
            System.exit(1);
        }
    }
}
