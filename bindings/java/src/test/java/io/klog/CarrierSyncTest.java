package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.JRE;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

/** No append or read of a virtual thread syncs on its carrier, whatever makes it sync. */
@EnabledOnOs(OS.LINUX)
@EnabledForJreRange(min = JRE.JAVA_21)
@Tag("jdk21")
class CarrierSyncTest {
    private static final byte[] KEY = {1};
    private static final byte[] VALUE = new byte[300];
    private static final int ONE_BATCH_BYTES = 500;

    @TempDir
    Path dir;

    @Test
    void logsSyncOnlyOffTheCarrier() throws Exception {
        String shim = dir.resolve("carrier_syncs.so").toString();
        String source = Here.root().resolve("bindings/java/src/test/c/carrier_syncs.c").toString();
        assertEquals(new Here.Ended(0, ""), Here.run(List.of("cc", "-shared", "-fPIC", source, "-o", shim)));
        List<String> command = new ArrayList<>(List.of("env", "LD_PRELOAD=" + shim));
        command.addAll(Here.mainCommand(List.of(), CarrierSyncTest.class, dir.resolve("data").toString()));
        Here.Ended ended = Here.run(command);
        assertEquals(0, ended.status(), ended.output());
        assertTrue(ended.output().contains("sync elsewhere"));
        assertFalse(ended.output().contains("sync on a carrier"));
    }

    public static void main(String[] arguments) throws Exception {
        // The second start finds the log loaded from the disk.
        for (int start = 0; start < 2; start++) {
            try (KlogManager manager = KlogManager.open(Path.of(arguments[0]))) {
                runVirtual(() -> appendInEveryWay(manager));
            }
        }
        KlogConfig fewFiles = KlogConfig.broker().set("klog.max.open.files", 16);
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Path.of(arguments[0])).config(fewFiles))) {
            runVirtual(() -> useMoreLogsThanDescriptors(manager));
        }
    }

    private static void runVirtual(Runnable work) throws Exception {
        FutureTask<Void> task = new FutureTask<>(work, null);
        Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, task);
        task.get();
    }

    private static void useMoreLogsThanDescriptors(KlogManager manager) {
        List<KlogLog> logs = new ArrayList<>();
        for (int partition = 0; partition < 60; partition++) {
            logs.add(manager.logOrCreate("many", partition));
        }
        for (int round = 0; round < 3; round++) {
            logs.forEach(log -> log.append(KEY, VALUE));
            for (KlogLog log : logs) {
                ByteBuffer read = ByteBuffer.allocate(ONE_BATCH_BYTES);
                log.read(0, read);
                assertTrue(read.position() > VALUE.length);
                if (round == 1) {
                    log.append(KEY, VALUE);
                    log.roll();
                }
            }
        }
    }

    private static void appendInEveryWay(KlogManager manager) {
        KlogLog log = manager.logOrCreate("t", 0);
        KlogLog source = manager.logOrCreate("source", 0);
        RecordBatchBuilder batch = new RecordBatchBuilder().add(KEY, VALUE);
        source.append(batch);
        ByteBuffer direct = ByteBuffer.allocateDirect(ONE_BATCH_BYTES);
        source.read(0, direct);
        direct.flip();
        ByteBuffer heap = ByteBuffer.allocate(ONE_BATCH_BYTES).put(direct.duplicate()).flip();
        List<Runnable> appends = List.of(() -> log.append(KEY, VALUE), () -> log.append(batch), () -> log.appendRaw(direct, null),
                () -> log.appendRaw(heap, null), () -> manager.appendAll(List.of(new AppendItem(log, batch)), null),
                () -> log.append(batch, new AppendOptions().durability(Durability.FSYNC)),
                () -> log.endTransaction(7, 0, true, 0, new AppendOptions().durability(Durability.FSYNC)),
                () -> log.append(batch, new AppendOptions().leaderEpoch((int) log.endOffset())));
        List<Runnable> causes = List.of(log::roll, () -> log.truncateTo(log.endOffset() - 1),
                () -> log.configure(KlogConfig.topic().set("flush.messages", 2)),
                () -> log.configure(KlogConfig.topic().set("internal.segment.bytes", 1024)));
        for (Runnable append : appends) {
            for (Runnable cause : causes) {
                cause.run();
                long end = log.endOffset();
                for (int n = 0; n < 5; n++) {
                    append.run();
                }
                assertEquals(end + 5, log.endOffset());
            }
        }
    }
}
