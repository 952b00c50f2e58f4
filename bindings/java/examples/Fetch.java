import io.klog.Cursor;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.LogInfo;
import io.klog.ReadResult;
import io.klog.RecordView;
import io.klog.TopicPartition;
import io.klog.errors.BufferTooSmallException;
import io.klog.errors.LogDirNotFoundException;
import io.klog.errors.UnknownTopicOrPartitionException;
import java.nio.ByteBuffer;
import java.nio.file.Paths;

/**
 * Reads a partition's batches as a broker does, then prints its records. It writes nothing, so a broker may be running.
 * Usage: Fetch DIR [COUNT|all [TOPIC [PARTITION]]]
 */
public final class Fetch {
    public static void main(String[] args) throws InterruptedException {
        boolean follow = args.length > 1 && !args[1].equals("all");
        long count = follow ? parseNumber(args[1]) : Long.MAX_VALUE;
        String topic = args.length > 2 ? args[2] : "orders";
        int partition = args.length > 3 ? parseNumber(args[3]) : 0;
        if (args.length < 1 || args.length > 4 || args[0].startsWith("-") || count < 0 || partition < 0) {
            System.err.println("Usage: Fetch DIR [COUNT|all [TOPIC [PARTITION]]]");
            System.err.println("Prints all records, or the first COUNT, waiting for more if needed [default: all orders 0].");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Paths.get(args[0])).readOnly(true));
                KlogLog log = manager.log(new TopicPartition(topic, partition))) {
            fetchBatches(log);
            System.out.println(follow ? "; waiting for the first " + count + " records" : "");
            printRecords(log, count, follow);
        } catch (LogDirNotFoundException | UnknownTopicOrPartitionException e) {
            boolean named = args.length > 2;
            String hint = named ? "" : " yet; append creates it";
            System.err.println("fetch: no partition " + topic + "-" + partition + " in " + args[0] + hint);
            System.exit(named ? 1 : 0);
        } catch (KlogException e) {
            System.err.println("fetch: " + e.getMessage());
            System.exit(1);
        }
        if (System.out.checkError()) {
            System.err.println("fetch: cannot write the output");
            System.exit(1);
        }
    }

    /** Reads whole batches from the log start offset, which retention moves forward. The buffer grows if a batch does not fit. */
    private static void fetchBatches(KlogLog log) {
        LogInfo info = log.info();
        ByteBuffer buffer = ByteBuffer.allocateDirect(65536);
        long offset = info.logStartOffset();
        long batches = 0;
        long bytes = 0;
        for (boolean more = true; more && offset < info.logEndOffset();) {
            try {
                buffer.clear();
                ReadResult result = log.read(offset, buffer);
                batches += result.batches();
                bytes += result.bytes();
                offset = result.nextOffset();
                more = result.bytes() > 0;
            } catch (BufferTooSmallException e) {
                buffer = ByteBuffer.allocateDirect((int) e.bytesNeeded());
            }
        }
        System.out.print("fetched " + batches + " batches, " + bytes + " bytes, start offset " + info.logStartOffset()
                + ", end offset " + info.logEndOffset());
    }

    private static void printRecords(KlogLog log, long count, boolean follow) throws InterruptedException {
        // A cursor decompresses batches and skips transaction markers. A record is valid until the next call.
        try (Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
            for (long n = 0; n < count; n++) {
                // At the log end, next(null) waits without a timeout, and next() returns null.
                RecordView record = follow ? cursor.next(null) : cursor.next();
                if (record == null) {
                    break;
                }
                System.out.println(record.offset() + " " + escape(record.keyBytes()) + "=" + escape(record.valueBytes()));
            }
        }
    }

    /** Makes a key or value printable. */
    private static String escape(byte[] bytes) {
        if (bytes == null) {
            return "(null)";
        }
        StringBuilder text = new StringBuilder();
        for (byte b : bytes) {
            if (b >= ' ' && b <= '~' && b != '\\') {
                text.append((char) b);
            } else {
                text.append("\\x").append(Character.forDigit((b >> 4) & 15, 16)).append(Character.forDigit(b & 15, 16));
            }
        }
        return text.toString();
    }

    private static int parseNumber(String text) {
        return text.matches("[0-9]{1,9}") ? Integer.parseInt(text) : -1;
    }
}
