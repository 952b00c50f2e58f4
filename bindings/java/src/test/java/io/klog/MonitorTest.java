package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.klog.errors.KlogClosedException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Before Java 24, a virtual thread keeps its carrier inside a monitor. It must not wait there for threads that need a carrier. */
@Tag("jdk21")
class MonitorTest {
    @ParameterizedTest
    @CsvSource({"send, 1", "get, 2", "update, 2", "endOffsets, 2", "close, 1"})
    void callsInsideAndOutsideAMonitorMix(String call, int carriers, @TempDir Path dir) throws Exception {
        Assumptions.assumeTrue(Runtime.version().feature() >= 21, "virtual threads begin with Java 21");
        List<String> options = List.of("-Djdk.virtualThreadScheduler.parallelism=" + carriers);
        assertEquals("done\n", Here.run(Here.mainCommand(options, Mix.class, dir.toString(), call)).output());
    }

    static final class Mix {
        private static final Object MONITOR = new Object();

        /** It exits without a close, which could hang after a failure. */
        public static void main(String[] args) throws Exception {
            Path dir = Path.of(args[0]);
            if (args[1].equals("close")) {
                closeBesideAppends(KlogManager.open(dir).logOrCreate("a", 0));
            } else {
                Store store = Store.open(dir, new StoreOptions().deferSync(true));
                Topic topic = store.topic("t", TopicKind.TABLE);
                Callable<?> call = switch (args[1]) {
                    case "send" -> () -> topic.send("k", "v");
                    case "get" -> () -> topic.get("k");
                    case "update" -> () -> store.updateWithPositions(tx -> tx.get(topic, "k"));
                    default -> topic::endOffsets;
                };
                mix(args[1].equals("update") ? 20 : 1000, call, call);
            }
            System.out.println("done");
        }

        private static void closeBesideAppends(KlogLog log) throws Exception {
            Appender appender = log.appender(null);
            mix(20, () -> {
                try {
                    return appender.append(RecordBatchBuilder.of(null, new byte[1])).get();
                } catch (KlogClosedException closed) {
                    return null;
                }
            }, Executors.callable(appender::close));
        }

        /** Starts the calls from a virtual thread, so that they compete for the carriers at once. */
        private static void mix(int count, Callable<?> outside, Callable<?> inside) throws Exception {
            ExecutorService threads = (ExecutorService) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
            threads.submit(() -> {
                List<Future<?>> calls = new ArrayList<>();
                for (int n = 0; n < count; n++) {
                    calls.add(threads.submit(outside));
                    if (n >= count / 2) {
                        calls.add(threads.submit(() -> {
                            synchronized (MONITOR) {
                                return inside.call();
                            }
                        }));
                    }
                }
                for (Future<?> call : calls) {
                    call.get();
                }
                return null;
                // Less than the 30 seconds after which a thread stops waiting for a permit.
            }).get(25, TimeUnit.SECONDS);
        }
    }
}
