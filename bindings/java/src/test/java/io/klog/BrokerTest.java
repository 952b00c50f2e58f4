package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.FencedLeaderEpochException;
import io.klog.errors.InvalidArgumentException;
import io.klog.errors.InvalidProducerEpochException;
import io.klog.errors.LogEndMismatchException;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The calls of a partition's leader: producer state, transaction markers, the high watermark and the size of a fetch. */
class BrokerTest {
    private static final long NOW = 1_000_000_000_000L;
    private static final long PRODUCER = 1L << 40;

    @TempDir
    Path dir;
    private KlogManager manager;
    private KlogLog log;

    @BeforeEach
    void open() {
        manager = KlogManager.open(new KlogManagerOptions(dir).manualClock(NOW));
        log = manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).manualHighWatermark(true));
    }

    @AfterEach
    void close() {
        manager.close();
    }

    private static RecordBatchBuilder records(int count) {
        RecordBatchBuilder batch = new RecordBatchBuilder();
        for (int n = 0; n < count; n++) {
            batch.add(NOW - 5, null, new byte[1]);
        }
        return batch;
    }

    private void beginTransaction(int producerEpoch) {
        log.append(records(3), new AppendOptions().producer(PRODUCER, producerEpoch, 0).transactional());
    }

    @Test
    void aProducerHasItsStateAndItsOpenTransaction() {
        log.append(records(10));
        assertEquals(Optional.empty(), log.producer(PRODUCER));
        beginTransaction(4);

        ProducerState open = log.producer(PRODUCER).orElseThrow();
        assertEquals(PRODUCER, open.producerId());
        assertEquals(4, open.producerEpoch());
        assertEquals(2, open.lastSequence());
        assertEquals(12, open.lastOffset());
        assertEquals(NOW - 5, open.lastTimestamp());
        assertEquals(-1, open.coordinatorEpoch());
        assertEquals(OptionalLong.of(10), open.transactionFirstOffset());
        assertEquals(open, log.producer(PRODUCER).orElseThrow());
        assertEquals(open.hashCode(), log.producer(PRODUCER).orElseThrow().hashCode());
        assertEquals(Optional.empty(), log.producer(PRODUCER + 1));

        log.endTransaction(PRODUCER, 4, true, 9);
        ProducerState ended = log.producer(PRODUCER).orElseThrow();
        assertEquals(9, ended.coordinatorEpoch());
        assertEquals(12, ended.lastOffset());
        assertEquals(NOW, ended.lastTimestamp());
        assertEquals(OptionalLong.empty(), ended.transactionFirstOffset());
        assertNotEquals(open, ended);
    }

    @Test
    void version2RejectsAMarkerWithAnUnchangedProducerEpochThatVersion1Accepts() {
        beginTransaction(4);
        AppendOptions version2 = new AppendOptions().transactionVersion2();
        assertThrows(InvalidProducerEpochException.class, () -> log.endTransaction(PRODUCER, 4, true, 0, version2));
        assertEquals(OptionalLong.of(0), log.producer(PRODUCER).orElseThrow().transactionFirstOffset());
        assertEquals(3, log.endTransaction(PRODUCER, 4, true, 0, null).lastOffset());
        assertEquals(OptionalLong.empty(), log.producer(PRODUCER).orElseThrow().transactionFirstOffset());
        assertEquals(List.of(), log.abortedTransactions(0, 4));
    }

    @Test
    void version2AcceptsAMarkerThatBumpsTheProducerEpoch() {
        beginTransaction(4);
        assertEquals(3, log.endTransaction(PRODUCER, 5, false, 7, new AppendOptions().transactionVersion2()).lastOffset());
        ProducerState state = log.producer(PRODUCER).orElseThrow();
        assertEquals(5, state.producerEpoch());
        assertEquals(7, state.coordinatorEpoch());
        assertEquals(-1, state.lastSequence());
        assertEquals(-1, state.lastOffset());
        assertEquals(List.of(PRODUCER), log.abortedTransactions(0, 4).stream().map(AbortedTransaction::producerId).toList());
    }

    @Test
    void aMarkerHasItsLeaderEpoch() {
        log.assignEpoch(2, 0);
        beginTransaction(0);
        assertThrows(FencedLeaderEpochException.class, () -> log.endTransaction(PRODUCER, 0, true, 0, new AppendOptions().leaderEpoch(1)));
        log.endTransaction(PRODUCER, 0, true, 0, new AppendOptions().leaderEpoch(6));
        try (Cursor cursor = log.cursor(3, new ReadOptions().controlRecords(true))) {
            RecordView marker = cursor.next();
            assertTrue(marker.isControl());
            assertEquals(6, marker.leaderEpoch());
        }
        assertEquals(3, log.endOffsetForEpoch(2).endOffset());
    }

    @Test
    void aMarkerChecksItsOtherOptions() {
        beginTransaction(0);
        for (AppendOptions unfit : List.of(new AppendOptions().producer(PRODUCER, 0, 3), new AppendOptions().transactional(),
                new AppendOptions().compression(Compression.LZ4), new AppendOptions().origin(Origin.REPLICATION))) {
            assertThrows(InvalidArgumentException.class, () -> log.endTransaction(PRODUCER, 0, true, 0, unfit));
        }
        assertThrows(LogEndMismatchException.class, () -> log.endTransaction(PRODUCER, 0, true, 0, new AppendOptions().expectedLogEnd(2)));
        assertEquals(3, log.endTransaction(PRODUCER, 0, true, 0, new AppendOptions().expectedLogEnd(3)).lastOffset());
    }

    @Test
    void aRaiseNeverLowersTheHighWatermark() {
        log.append(records(5));
        assertEquals(3, log.raiseHighWatermark(3));
        assertEquals(3, log.raiseHighWatermark(1));
        assertThrows(InvalidArgumentException.class, () -> log.raiseHighWatermark(6));
        assertEquals(3, log.info().highWatermark());
        assertEquals(5, log.raiseHighWatermark(5));
    }

    @Test
    void concurrentRaisesEndAtTheHighestOffset() throws Exception {
        int threads = 4;
        int end = 4000;
        log.append(records(end));
        CyclicBarrier start = new CyclicBarrier(threads);
        List<Callable<Integer>> followers = new ArrayList<>();
        for (int thread = 1; thread <= threads; thread++) {
            int first = thread;
            followers.add(() -> {
                start.await();
                int decreases = 0;
                long highest = 0;
                for (int offset = first; offset <= end; offset += threads) {
                    long raised = log.raiseHighWatermark(offset);
                    long seen = log.info().highWatermark();
                    if (raised < Math.max(highest, offset) || seen < raised) {
                        decreases++;
                    }
                    highest = seen;
                }
                return decreases;
            });
        }
        ExecutorService pool = Executors.newFixedThreadPool(threads);
        try {
            for (Future<Integer> decreases : pool.invokeAll(followers)) {
                assertEquals(0, decreases.get());
            }
        } finally {
            pool.shutdown();
        }
        assertEquals(end, log.info().highWatermark());
    }

    @Test
    void aStrictMaxBytesOfZeroIsNoLimit() {
        log.append(records(1));
        log.append(records(1));
        log.raiseHighWatermark(1);
        ByteBuffer buffer = ByteBuffer.allocate(1000);
        ReadOptions strict = new ReadOptions().strictMaxBytes(true);
        assertEquals(2, log.read(0, buffer, strict.maxBytes(0)).batches());

        ReadResult offsetsOnly = log.read(0, buffer, strict.maxBytes(1));
        assertEquals(0, offsetsOnly.bytes());
        assertEquals(0, offsetsOnly.nextOffset());
        assertEquals(1, offsetsOnly.highWatermark());
        assertEquals(2, offsetsOnly.logEndOffset());
        assertEquals(0, log.read(0, buffer, strict.maxBytes(0).slice(true)).bytes());
    }
}
