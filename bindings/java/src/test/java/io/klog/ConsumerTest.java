package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.KlogBusyException;
import io.klog.errors.ReadOnlyException;
import java.nio.file.Path;
import java.util.OptionalLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A manager that commits without owning its directory. */
class ConsumerTest {
    @Test
    void commitsBesideTheOwner(@TempDir Path dir) {
        try (KlogManager owner = KlogManager.open(dir)) {
            KlogLog owned = owner.logOrCreate("t", 0);
            owned.append(1000, null, new byte[1]);
            owned.append(1000, null, new byte[1]);
            try (KlogManager consumer = KlogManager.open(new KlogManagerOptions(dir).consumer(true))) {
                KlogLog log = consumer.log(new TopicPartition("t", 0));
                try (Cursor cursor = log.group("mail").resume(OffsetReset.EARLIEST, null)) {
                    log.group("mail").commit(cursor.next().offset() + 1, Durability.FSYNC);
                }
                assertEquals(OptionalLong.of(1), owned.group("mail").committed());
                assertThrows(KlogBusyException.class, owned.group("mail")::delete);
                assertThrows(ReadOnlyException.class, () -> log.append(1000, null, new byte[1]));
            }
            owned.group("mail").delete();
            assertEquals(OptionalLong.empty(), owned.group("mail").committed());
        }
    }
}
