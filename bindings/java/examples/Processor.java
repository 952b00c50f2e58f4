import io.klog.Cursor;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.OffsetReset;
import io.klog.RecordBatchBuilder;
import io.klog.RecordCopy;
import io.klog.WriteBatch;
import java.nio.charset.StandardCharsets;
import java.nio.file.Paths;

/**
 * Turns each order into exactly one invoice and one shipment, however often it is killed.
 * Usage: Processor DIR [COUNT]
 */
public final class Processor {
    private Processor() {
    }

    /** Takes a directory and, optionally, the number of orders. */
    public static void main(String[] args) {
        if (args.length < 1) {
            System.err.println("Usage: Processor DIR [COUNT]");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(Paths.get(args[0]));
                KlogLog orders = manager.logOrCreate("orders", 0);
                KlogLog invoices = manager.logOrCreate("invoices", 0);
                KlogLog shipments = manager.logOrCreate("shipments", 0);
                Cursor cursor = orders.group("billing").resume(OffsetReset.EARLIEST, null);
                WriteBatch batch = manager.writeBatch()) {
            for (int count = args.length > 1 ? Integer.parseInt(args[1]) : 3; count > 0; count--) {
                orders.append(null, ("order-" + orders.endOffset()).getBytes(StandardCharsets.UTF_8));
                for (RecordCopy order : cursor.copies()) {
                    RecordBatchBuilder output = new RecordBatchBuilder().add(order.key(), order.value());
                    // Both outputs and the commit are stored, or none of them.
                    batch.clear().append(invoices, output).append(shipments, output);
                    batch.commitOffset(orders, "billing", order.offset() + 1).write();
                    System.out.print("processed " + new String(order.value(), StandardCharsets.UTF_8) + "\n");
                }
            }
        }
    }
}
