import io.klog.AppendOptions;
import io.klog.Durability;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.RecordBatchBuilder;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/**
 * Usage: SyncedAppends DIR. Compares synced appends from virtual threads with a floor that appends without a sync, parks, and lets
 * one thread flush for all. Prints "row|klog|floor" for each round, in CPU ns of the process per append. It needs Java 21.
 */
public class SyncedAppends {
    private static final int APPENDS = 20_000;
    private static final int WARM_ROUNDS = 3;
    private static final int ROUNDS = 5;

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    private static long measure(int threads, Consumer<RecordBatchBuilder> append) throws Exception {
        Callable<Void> writer = () -> {
            RecordBatchBuilder batch = new RecordBatchBuilder().add(null, new byte[100]);
            for (int n = 0; n < APPENDS / threads; n++) {
                append.accept(batch);
            }
            return null;
        };
        long start = cpuNanos();
        try (ExecutorService virtual = Executors.newVirtualThreadPerTaskExecutor()) {
            for (Future<Void> done : virtual.invokeAll(Collections.nCopies(threads, writer))) {
                done.get();
            }
        }
        return (cpuNanos() - start) / APPENDS;
    }

    private static Consumer<RecordBatchBuilder> floor(KlogLog log) {
        BlockingQueue<CompletableFuture<Void>> waiting = new LinkedBlockingQueue<>();
        Callable<Void> flusher = () -> {
            for (;;) {
                List<CompletableFuture<Void>> group = new ArrayList<>(List.of(waiting.take()));
                waiting.drainTo(group);
                log.flush();
                group.forEach(done -> done.complete(null));
            }
        };
        Executors.newSingleThreadExecutor(Thread.ofPlatform().daemon().factory()).submit(flusher);
        return batch -> {
            log.append(batch);
            CompletableFuture<Void> done = new CompletableFuture<>();
            waiting.add(done);
            done.join();
        };
    }

    public static void main(String[] args) throws Exception {
        AppendOptions synced = new AppendOptions().durability(Durability.FSYNC);
        try (KlogManager manager = KlogManager.open(Path.of(args[0]))) {
            KlogLog log = manager.logOrCreate("synced", 0);
            Consumer<RecordBatchBuilder> floor = floor(manager.logOrCreate("floor", 0));
            for (int threads : new int[] {100, 1000}) {
                for (int round = -WARM_ROUNDS; round < ROUNDS; round++) {
                    long own = measure(threads, batch -> log.append(batch, synced));
                    long other = measure(threads, floor);
                    if (round >= 0) {
                        System.out.printf("Java synced appends, %d virtual threads / a shared flush|%d|%d%n", threads, own, other);
                    }
                }
                System.out.printf("# at most %d platform threads%n", ManagementFactory.getThreadMXBean().getPeakThreadCount());
            }
        }
    }
}
