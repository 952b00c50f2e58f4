import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.RecordBatchBuilder;
import java.lang.foreign.Arena;
import java.nio.ByteBuffer;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;

/** Passes buffers of arenas to every method that takes a buffer. Prints "ok" at the end. */
public class Arenas {
    /** Large enough that freeing unmaps the memory, so that a late access crashes. */
    private static final int CAPACITY = 40 << 20;

    private static KlogLog source;

    interface BufferCall {
        void run(ByteBuffer buffer) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        try (KlogManager manager = KlogManager.open(Paths.get(args[0]))) {
            source = manager.logOrCreate("source", 0);
            source.append(null, new byte[100_000]);
            KlogLog target = manager.logOrCreate("target", 0);
            RecordBatchBuilder builder = new RecordBatchBuilder();
            List<BufferCall> calls = List.of(
                    buffer -> source.read(0, buffer.duplicate()),
                    buffer -> source.read(0, buffer.slice(), null, Duration.ZERO),
                    buffer -> target.appendRaw(buffer, null),
                    buffer -> target.appendRaw(buffer.asReadOnlyBuffer(), null),
                    buffer -> builder.clear().add(0, buffer, null),
                    buffer -> builder.clear().add(0, null, buffer));
            for (BufferCall call : calls) {
                closedBeforeTheCall(Arena.ofConfined(), call);
                closedBeforeTheCall(Arena.ofShared(), call);
                for (Thread.Builder threads : List.of(Thread.ofPlatform().daemon(), Thread.ofVirtual())) {
                    confinedToAnotherThread(threads, call);
                    closedDuringTheCall(threads, call);
                }
            }
            // A failed call must release the arena too.
            try (Arena arena = Arena.ofConfined()) {
                expect(KlogException.class, buffer -> source.read(99, buffer), batchIn(arena));
            }
        }
        System.out.println("ok");
    }

    private static void closedBeforeTheCall(Arena arena, BufferCall call) throws Exception {
        ByteBuffer batch = batchIn(arena);
        call.run(batch);
        arena.close();
        expect(IllegalStateException.class, call, batch);
    }

    private static void confinedToAnotherThread(Thread.Builder threads, BufferCall call) throws Exception {
        try (Arena arena = Arena.ofConfined()) {
            ByteBuffer batch = batchIn(arena);
            start(threads, () -> expect(WrongThreadException.class, call, batch)).get();
        }
    }

    private static void closedDuringTheCall(Thread.Builder threads, BufferCall call) throws Exception {
        Arena arena = Arena.ofShared();
        ByteBuffer batch = batchIn(arena);
        AtomicInteger started = new AtomicInteger();
        BufferCall repeat = buffer -> {
            for (;;) {
                started.incrementAndGet();
                call.run(buffer);
                // The close can succeed only between two calls.
                LockSupport.parkNanos(100_000);
            }
        };
        FutureTask<Void> caller = start(threads, () -> expect(IllegalStateException.class, repeat, batch));
        while (started.get() < 3 && !caller.isDone()) {
            Thread.yield();
        }
        while (arena.scope().isAlive()) {
            try {
                arena.close();
            } catch (IllegalStateException inUse) {
                Thread.onSpinWait();
            }
        }
        caller.get();
    }

    private static ByteBuffer batchIn(Arena arena) {
        ByteBuffer buffer = arena.allocate(CAPACITY).asByteBuffer();
        source.read(0, buffer);
        return buffer.flip();
    }

    private static FutureTask<Void> start(Thread.Builder threads, Runnable work) {
        FutureTask<Void> task = new FutureTask<>(work, null);
        threads.start(task);
        return task;
    }

    private static void expect(Class<? extends Exception> expected, BufferCall call, ByteBuffer buffer) {
        try {
            call.run(buffer);
        } catch (Exception thrown) {
            if (expected.isInstance(thrown)) {
                return;
            }
            throw new AssertionError("expected " + expected, thrown);
        }
        throw new AssertionError("expected " + expected + ", but the call succeeded");
    }
}
