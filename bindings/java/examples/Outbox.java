import io.klog.Cursor;
import io.klog.Durability;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.OffsetReset;
import io.klog.RecordCopy;
import java.nio.charset.StandardCharsets;
import java.nio.file.Paths;

/**
 * Appends orders and delivers each to two consumer groups. After a crash a group resumes at its last commit.
 * Usage: Outbox DIR [COUNT]
 */
public final class Outbox {
    private Outbox() {
    }

    private static void deliver(KlogLog outbox, String group) {
        try (Cursor cursor = outbox.group(group).resume(OffsetReset.EARLIEST, null)) {
            for (RecordCopy record : cursor.copies()) {
                System.out.print(group + " " + record.offset() + " " + new String(record.value(), StandardCharsets.UTF_8) + "\n");
                if (System.out.checkError()) {
                    throw new IllegalStateException("the delivery failed");
                }
                // Commit after the delivery: a crash in between repeats the record and does not lose it.
                outbox.group(group).commit(record.offset() + 1, Durability.PAGE_CACHE);
            }
        }
    }

    /** Takes a directory and, optionally, the number of orders. */
    public static void main(String[] args) {
        if (args.length < 1) {
            System.err.println("Usage: Outbox DIR [COUNT]");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(Paths.get(args[0])); KlogLog outbox = manager.logOrCreate("outbox", 0)) {
            for (int count = args.length > 1 ? Integer.parseInt(args[1]) : 3; count > 0; count--) {
                outbox.append(null, ("order-" + outbox.endOffset()).getBytes(StandardCharsets.UTF_8));
                deliver(outbox, "mail");
                deliver(outbox, "audit");
            }
        }
    }
}
