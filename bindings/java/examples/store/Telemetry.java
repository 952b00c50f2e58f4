import io.klog.*;
import java.nio.file.Paths;

/** Keeps the newest 2 MiB of readings, and its uploader reports the gaps. Usage: Telemetry DIR */
public class Telemetry {
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 1) {
            System.err.println("Usage: Telemetry DIR");
            System.exit(2);
        }
        try (Store store = Store.open(Paths.get(args[0]), new StoreOptions().deferSync(true))) {
            Topic ring = store.topic("readings", TopicKind.RING, new TopicOptions().maxBytes(2 << 20).groups("uploader"));
            for (int n = 0; n < 1000; n++) { // The uploader is offline, and the ring overflows.
                ring.send(null, new byte[4096]);
            }
            long uploaded = 0;
            long missed = 0;
            try (Subscription readings = ring.subscribe("uploader", new SubscribeOptions().stopAtEnd(true))) {
                for (Message reading : readings) {
                    if (reading.missed() > 0) {
                        System.err.println("gap of " + reading.missed() + " readings before offset " + reading.offset());
                    }
                    missed += reading.missed();
                    uploaded++;
                    reading.ack();
                }
            }
            System.out.println((uploaded + missed) + " readings uploaded or reported as missed");
        }
    }
}
