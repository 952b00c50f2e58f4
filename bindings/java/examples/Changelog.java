import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.Cursor;
import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.RecordCopy;
import io.klog.TopicPartition;
import java.nio.file.Paths;
import java.util.Map;
import java.util.TreeMap;

/**
 * Keeps settings in a compacted log. It sets KEY, or deletes it if there is no VALUE, and then prints all settings.
 * Usage: Changelog DIR [KEY [VALUE]]. Arguments that are not ASCII need a UTF-8 locale.
 */
public final class Changelog {
    private Changelog() {
    }

    private static void apply(Map<String, String> settings, byte[] key, byte[] value) {
        if (value == null) { // A tombstone.
            settings.remove(new String(key, UTF_8));
        } else {
            settings.put(new String(key, UTF_8), new String(value, UTF_8));
        }
    }

    /** Takes a directory, and optionally a change. */
    public static void main(String[] args) {
        if (args.length < 1 || args.length > 3 || args[0].startsWith("-")) {
            System.err.println("Usage: Changelog DIR [KEY [VALUE]]");
            System.exit(2);
        }
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true);
        KlogLogOptions compacted = new KlogLogOptions().create(true).config(KlogConfig.topic().set("cleanup.policy", "compact"));
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("sample-settings", 0), compacted)) {
            Map<String, String> settings = new TreeMap<>();
            try (Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
                for (RecordCopy change : cursor.copies()) {
                    apply(settings, change.key(), change.value());
                }
            }

            if (args.length > 1) {
                byte[] key = args[1].getBytes(UTF_8);
                byte[] value = args.length > 2 ? args[2].getBytes(UTF_8) : null;
                // Store the change first, so that the program never uses a setting that it could lose.
                log.append(key, value);
                log.flush();
                apply(settings, key, value);
            }
            settings.forEach((key, value) -> System.out.println(key + "=" + value));
        } catch (KlogException e) {
            System.err.println("changelog: " + e.getMessage());
            System.exit(1);
        }
        if (System.out.checkError()) {
            System.err.println("changelog: cannot write the output");
            System.exit(1);
        }
    }
}
