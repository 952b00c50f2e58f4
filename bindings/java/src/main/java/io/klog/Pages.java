package io.klog;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.function.Consumer;

/** A scan or a read of one key, which continues a page at a time. Not thread-safe. */
final class Pages {
    /** The order of the records. */
    enum Direction { FORWARD, REVERSE }

    private final Store store;
    private final int flags;
    /** Reads the next page, and writes to the frame's number whether more records follow. */
    private final PageReader.Source source;
    /** Makes the source continue after a record. */
    private final Consumer<Message> resume;
    private boolean hasMore = true;

    private Pages(Store store, Direction direction, PageReader.Source source, Consumer<Message> resume) {
        this.store = store;
        this.flags = direction == Direction.REVERSE ? Layout.CALL_REVERSE : 0;
        this.source = source;
        this.resume = resume;
    }

    static Pages ofRange(Topic topic, KeyRange range, Direction direction) {
        KeyRange rest = KeyRange.copyOf(range);
        return new Pages(topic.store, direction, (frame, call) -> {
            long keys = rest.in(frame);
            return (out, max, buffer, capacity) -> Library.calls().storeScanPacked(topic.store.handle.id, frame.put(topic.name()),
                    frame.length(), keys, call, out, max, buffer, capacity, frame.number(), frame.error());
        }, last -> rest.after(last.key()));
    }

    /** Reads in the transaction txn, unless that is 0. A reverse read returns the records below start. */
    static Pages ofKey(Backend calls, Topic topic, long txn, byte[] key, long start, Direction direction) {
        long[] from = {start};
        return new Pages(topic.store, direction, (frame, call) -> (out, max, buffer, capacity) -> txn != 0
                ? calls.txnReadKeyPacked(txn, frame.put(topic.name()), frame.length(), frame.put(key), key.length, from[0],
                        call, out, max, buffer, capacity, frame.number(), frame.error())
                : calls.storeReadKeyPacked(topic.store.handle.id, frame.put(topic.name()), frame.length(), frame.put(key),
                        key.length, from[0], call, out, max, buffer, capacity, frame.number(), frame.error()),
                last -> from[0] = direction == Direction.REVERSE ? last.offset() : last.offset() + 1);
    }

    /** Returns fewer than limit records only at the end. */
    List<Message> take(int limit, Deadline deadline) {
        List<Message> all = new ArrayList<>();
        do {
            all.addAll(read(limit - all.size(), deadline));
        } while (hasMore && all.size() < limit);
        return all;
    }

    /** The timeout applies to each page. */
    Iterator<Message> iterator(Duration timeout) {
        return new Iterator<Message>() {
            private Iterator<Message> page = Collections.emptyIterator();

            @Override
            public boolean hasNext() {
                if (!page.hasNext() && hasMore) {
                    page = read(PageReader.MAX_RECORDS, Deadline.in(timeout)).iterator();
                }
                return page.hasNext();
            }

            @Override
            public Message next() {
                if (!hasNext()) {
                    throw new NoSuchElementException();
                }
                return page.next();
            }
        };
    }

    /** Returns at least one record if more follow. */
    private List<Message> read(int limit, Deadline deadline) {
        PageReader reader = new PageReader(store, limit, source);
        hasMore = Call.number((calls, frame) -> reader.with(calls, frame, StoreCall.in(frame, deadline, flags))) != 0;
        if (hasMore) {
            resume.accept(reader.messages.get(reader.messages.size() - 1));
        }
        return reader.messages;
    }
}
