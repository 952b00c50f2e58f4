package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.LogEndMismatchException;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Atomic writes. */
class WriteBatchTest {
    @Test
    void allItemsOrNoneAreApplied(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir); KlogLog one = manager.logOrCreate("t", 0);
                KlogLog other = manager.logOrCreate("t", 1); WriteBatch batch = manager.writeBatch()) {
            RecordBatchBuilder records = new RecordBatchBuilder().add(new byte[1], new byte[1]).add(new byte[1], new byte[1]);
            batch.append(one, records).append(other, records).expectEnd(other, 0).write();
            assertEquals(1, batch.result(1).lastOffset());
            assertEquals(2, assertThrows(LogEndMismatchException.class, batch::write).offset());
            assertEquals(2, batch.failedItem());
            assertEquals(2, one.endOffset());
            batch.clear().commitOffset(one, "g", 2).write();
            assertEquals(2, one.group("g").committed().getAsLong());
        }
    }
}
