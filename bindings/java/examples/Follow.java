import io.klog.KlogException;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.RecordView;
import io.klog.TopicCursor;
import io.klog.TopicCursorOptions;
import io.klog.errors.CorruptRecordException;
import io.klog.errors.InvalidRecordException;
import io.klog.errors.OffsetOutOfRangeException;
import java.nio.file.Paths;

/**
 * Prints the lines of the sample Recorder as they arrive, each after its partition and offset. The next run continues where this one
 * stopped. Usage: Follow DIR
 */
public final class Follow {
    private Follow() {
    }

    private static void print(RecordView record) {
        byte[] line = record.valueBytes();
        System.out.print(record.partition() + " " + record.offset() + " ");
        if (line != null) {
            System.out.write(line, 0, line.length);
        }
        System.out.println();
        if (System.out.checkError()) {
            System.err.println("follow: cannot write the output");
            System.exit(1);
        }
    }

    private static void follow(KlogManager manager) throws InterruptedException {
        TopicCursor cursor = manager.topicCursor("sample-lines", new TopicCursorOptions().group("sample-follower").follow(true));
        while (true) {
            try {
                cursor.poll(null).forEach(Follow::print);
            } catch (OffsetOutOfRangeException missed) { // Records were deleted before they were read.
                System.err.println("follow: " + missed.getMessage());
            } catch (CorruptRecordException | InvalidRecordException corrupt) { // The next run continues after it.
                cursor.commit();
                throw corrupt;
            }
            cursor.commit();
        }
    }

    /** Takes a directory. */
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Follow DIR");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Paths.get(args[0])).consumer(true))) {
            follow(manager);
        } catch (KlogException e) {
            System.err.println("follow: " + e.getMessage());
            System.exit(1);
        }
    }
}
