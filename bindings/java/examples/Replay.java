import io.klog.Cursor;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.OffsetAndTimestamp;
import io.klog.RecordView;
import io.klog.TopicPartition;
import java.nio.file.Paths;
import java.util.Optional;

/**
 * Prints the lines of the sample Recorder from a time on, each after its timestamp. The recorder may be running.
 * Usage: Replay DIR TIME, where TIME is in milliseconds since 1970
 */
public final class Replay {
    private Replay() {
    }

    private static void replay(KlogLog log, long timeMs) {
        Optional<OffsetAndTimestamp> first = log.offsetForTime(timeMs);
        if (!first.isPresent()) {
            return; // No record is that recent.
        }
        try (Cursor cursor = log.cursor(first.get().offset())) {
            for (RecordView record : cursor) {
                byte[] line = record.valueBytes();
                System.out.print(record.timestamp() + " ");
                if (line != null) {
                    System.out.write(line, 0, line.length);
                }
                System.out.println();
            }
        }
    }

    /** Takes a directory and a time. */
    public static void main(String[] args) {
        if (args.length != 2 || !args[1].matches("[0-9]{1,18}")) {
            System.err.println("Usage: Replay DIR TIME\nTIME is in milliseconds since 1970.");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Paths.get(args[0])).readOnly(true));
                KlogLog log = manager.log(new TopicPartition("sample-lines", 0))) {
            replay(log, Long.parseLong(args[1]));
        } catch (KlogException e) {
            System.err.println("replay: " + e.getMessage());
            System.exit(1);
        }
        if (System.out.checkError()) {
            System.err.println("replay: cannot write the output");
            System.exit(1);
        }
    }
}
