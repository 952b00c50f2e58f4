package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.KeyMismatchException;
import io.klog.errors.KlogCancelledException;
import io.klog.errors.KlogClosedException;
import io.klog.errors.ResourceLimitException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tables and their conditional appends. */
class TableTest {
    private static final byte[] A = {'a'};
    private static final byte[] B = {'b'};

    @Test
    void aTableReturnsTheLatestRecordsAndGuardsAppends(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 3);
                KlogTable table = manager.table("t", KlogTable.ALL_PARTITIONS, null)) {
            List<Header> headers = List.of(new Header("h", B));
            RecordBatchBuilder batch = new RecordBatchBuilder().add(B, A).add(7, A, new byte[900_000], headers).add(B, null);
            table.appendIf(log, A, KlogTable.KEY_ABSENT, batch, null);
            assertEquals(1, assertThrows(KeyMismatchException.class, () -> table.appendIf(log, A, 0, batch, null)).offset());
            List<TableRecord> all = new ArrayList<>();
            try (TableCursor cursor = table.cursor()) {
                cursor.forEach(all::add);
            }
            TableRecord found = table.get(A);
            assertEquals(List.of(found), all);
            assertEquals(List.of(3, 1L, 7L, 900_000, headers),
                    List.of(found.partition(), found.offset(), found.timestamp(), found.value().length, found.headers()));
            assertNull(table.get(B));
            assertEquals(1, table.count());
            try (WriteBatch atomic = manager.writeBatch()) {
                atomic.append(log, batch).expectKey(table, log, A, 1).write();
                assertEquals(4, assertThrows(KeyMismatchException.class, atomic::write).offset());
            }
        }
    }

    @Test
    void aTableCanBeLimitedCancelledAndClosed(@TempDir Path dir) {
        KlogTable table;
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0);
                CancelToken token = new CancelToken()) {
            log.append(A, B);
            token.cancel();
            assertThrows(ResourceLimitException.class, () -> manager.table("t", 0, new TableOptions().maxBytes(10)));
            assertThrows(KlogCancelledException.class, () -> manager.table("t", 0, new TableOptions().cancel(token)));
            table = manager.table("t", 0, null);
        }
        assertThrows(KlogClosedException.class, () -> table.get(A));
    }
}
