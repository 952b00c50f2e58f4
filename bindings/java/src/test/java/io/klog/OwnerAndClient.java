package io.klog;

import java.nio.file.Path;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Opens a store twice, so that a test can run in its owner and through the socket. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class OwnerAndClient {
    /** Larger than the buffer of one call. */
    static final String OVERSIZED = "x".repeat(600 << 10);

    enum Role { OWNER, CLIENT }

    @TempDir
    Path dir;
    private Store owner;
    private Store client;

    @BeforeEach
    void open() throws InterruptedException {
        owner = Store.open(dir);
        client = Store.open(dir);
    }

    @AfterEach
    void close() {
        client.close();
        owner.close();
    }

    Store store(Role role) {
        return role == Role.OWNER ? owner : client;
    }

    static String number(int n) {
        return String.format("%04d", n);
    }

    /** Records whose keys and values are their numbers, except for one oversized value. */
    static RecordBatchBuilder numbered(int count, int oversized) {
        RecordBatchBuilder records = new RecordBatchBuilder();
        for (int n = 0; n < count; n++) {
            records.add(ErrorsTest.bytes(number(n)), ErrorsTest.bytes(n == oversized ? OVERSIZED : number(n)));
        }
        return records;
    }
}
