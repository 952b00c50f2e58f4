import io.klog.KlogLog;
import io.klog.KlogManager;
import java.nio.ByteBuffer;
import java.nio.file.Paths;
import jdk.incubator.foreign.MemorySegment;
import jdk.incubator.foreign.ResourceScope;

/** Passes a buffer of a resource scope, which is Java 17's form of an arena. Prints "ok" at the end. */
public class Scopes {
    public static void main(String[] args) {
        try (KlogManager manager = KlogManager.open(Paths.get(args[0])); KlogLog log = manager.logOrCreate("a", 0)) {
            log.append(null, new byte[100]);
            ByteBuffer batch;
            try (ResourceScope scope = ResourceScope.newConfinedScope()) {
                batch = MemorySegment.allocateNative(1000, scope).asByteBuffer();
                log.read(0, batch);
                if (log.appendRaw(batch.flip(), null).firstOffset() != 1) {
                    throw new AssertionError("the batch was not appended");
                }
            }
            expectClosed(() -> log.appendRaw(batch, null));
            expectClosed(() -> log.read(0, batch));
        }
        System.out.println("ok");
    }

    private static void expectClosed(Runnable call) {
        try {
            call.run();
        } catch (IllegalStateException closed) {
            return;
        }
        throw new AssertionError("the call used freed memory");
    }
}
