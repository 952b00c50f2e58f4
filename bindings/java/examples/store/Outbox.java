import io.klog.*;
import java.nio.file.Paths;

/** Keeps each order until two groups have it, in at most 16 MiB. Usage: Outbox DIR */
public class Outbox {
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 1) {
            System.err.println("Usage: Outbox DIR");
            System.exit(2);
        }
        try (Store store = Store.open(Paths.get(args[0]), new StoreOptions().maxBytes(16 << 20))) {
            String[] groups = {"mail", "audit"};
            Topic outbox = store.topic("outbox", TopicKind.QUEUE, new TopicOptions().partitions(4).groups(groups));
            for (int n = 0; n < 20; n++) {
                // The orders of one customer stay in order. A send waits while the store is full.
                outbox.send("customer-" + n % 7, "order-" + n);
            }
            for (String group : groups) {
                int delivered = 0;
                try (Subscription orders = outbox.subscribe(group, new SubscribeOptions().stopAtEnd(true))) {
                    for (Message order : orders) {
                        delivered++; // Deliver first: a crash before the ack repeats the order.
                        order.ack();
                    }
                }
                System.out.println(group + " delivered " + delivered + " orders");
            }
        }
    }
}
