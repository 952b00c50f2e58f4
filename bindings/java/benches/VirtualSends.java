import io.klog.Klog;
import io.klog.Store;
import io.klog.Topic;
import io.klog.TopicKind;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/** VirtualSends DIR: fails if sends from virtual threads are too slow beside those from platform threads. */
public class VirtualSends {
    private static final int SENDS = 1000;
    private static final int WARM_ROUNDS = 30;
    private static final int ROUNDS = 11;
    private static final double RATIO_MAX = 1.5;

    private static double millis(ExecutorService threads, int senders, Topic topic) throws Exception {
        Callable<Void> sender = () -> {
            for (int n = 0; n < SENDS / senders; n++) {
                topic.send(null, new byte[100]);
            }
            return null;
        };
        long start = System.nanoTime();
        for (Future<Void> done : threads.invokeAll(Collections.nCopies(senders, sender))) {
            done.get();
        }
        return (System.nanoTime() - start) / 1e6;
    }

    private static double median(double[] rounds) {
        return Arrays.stream(rounds).skip(WARM_ROUNDS).sorted().toArray()[ROUNDS / 2];
    }

    /** The time of a pool does not include starting its threads. */
    private static double compare(int senders, boolean pooled, Topic topic) throws Exception {
        double[] platformMs = new double[WARM_ROUNDS + ROUNDS];
        double[] virtualMs = new double[WARM_ROUNDS + ROUNDS];
        try (ExecutorService platform = pooled ? Executors.newFixedThreadPool(senders) : Executors.newThreadPerTaskExecutor(Thread::new);
                ExecutorService virtual = Executors.newVirtualThreadPerTaskExecutor()) {
            for (int round = 0; round < platformMs.length; round++) {
                platformMs[round] = millis(platform, senders, topic);
                virtualMs[round] = millis(virtual, senders, topic);
            }
        }
        double ratio = median(virtualMs) / median(platformMs);
        System.out.printf("%s, %4d senders: %s platform threads %6.1f ms, virtual %6.1f ms, ratio %.2f (at most %.1f)%n", Klog.backend(),
                senders, pooled ? "pooled" : "   new", median(platformMs), median(virtualMs), ratio, RATIO_MAX);
        return ratio;
    }

    public static void main(String[] args) throws Exception {
        double worst = 0;
        try (Store store = Store.open(Path.of(args[0]))) {
            Topic topic = store.topic("events", TopicKind.HISTORY);
            for (int senders : new int[] {50, 200, SENDS}) {
                worst = Math.max(worst, compare(senders, true, topic));
            }
            worst = Math.max(worst, compare(SENDS, false, topic));
        }
        System.exit(worst <= RATIO_MAX ? 0 : 1);
    }
}
