import io.klog.*;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicInteger;

/** Sends mail on eight workers. A job that keeps failing becomes a dead letter. Usage: Jobs DIR */
public class Jobs {
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 1) {
            System.err.println("Usage: Jobs DIR");
            System.exit(2);
        }
        try (Store store = Store.open(Paths.get(args[0]), new StoreOptions().maxBytes(100 << 20))) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            for (String address : new String[] {"alice@example.com", "nobody", "bob@example.com"}) {
                jobs.send(null, address);
            }

            AtomicInteger sent = new AtomicInteger();
            // Without stopAtEnd, work runs until this thread is interrupted.
            jobs.work("mail", 8, job -> {
                if (!job.valueText().contains("@")) {
                    throw new IllegalArgumentException("invalid address");
                }
                sent.incrementAndGet();
            }, new SubscribeOptions().attempts(3).delays(Duration.ofMillis(10)).stopAtEnd(true));
            System.out.println("sent " + sent + " mails");

            try (Subscription dead = jobs.deadLetters("mail").subscribe(null, new SubscribeOptions().stopAtEnd(true))) {
                dead.forEach(letter -> System.out.println("dead letter: " + letter.valueText()));
            }
        }
    }
}
