package io.klog;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;

/** A manager's event stream, which starts with the load report. Thread-safe. */
public final class EventStream implements AutoCloseable {
    private static final int BUFFER_BYTES = 16 << 10;

    private final Handle handle;

    EventStream(Handle.Children siblings, long id) {
        handle = Handle.reclaimable(this, id, siblings, events -> Library.calls().eventsClose(events));
    }

    /**
     * Returns the queued events, oldest first, without waiting.
     *
     * @return the events; may be empty
     */
    public List<KlogEvent> poll() {
        try {
            return poll(handle.id, 0, 0);
        } finally {
            Reachability.fence(this);
        }
    }

    /** Returns the queued events of a native stream, waiting up to timeoutMs (-1: no limit) for the first. */
    static List<KlogEvent> poll(long stream, long timeoutMs, long cancel) {
        Frame frame = Frame.take();
        try {
            DirectBuffer buffer = frame.bulk(BUFFER_BYTES);
            for (;;) {
                int status = Library.calls().eventsPoll(
                        stream, buffer.address, buffer.capacity(), frame.number(), timeoutMs, cancel, frame.error());
                if (status == Status.TIMED_OUT.code()) {
                    return new ArrayList<>();
                }
                if (status == Status.BUFFER_TOO_SMALL.code()) {
                    buffer = frame.bulk(DirectBuffer.grown(buffer.capacity(), frame.errorLong(Layout.ERROR_POSITION)));
                    continue;
                }
                frame.check(status);
                return events(buffer, frame.numberValue());
            }
        } finally {
            frame.give();
        }
    }

    private static List<KlogEvent> events(DirectBuffer buffer, long count) {
        int end = 0;
        while (buffer.bytes.get(end) != 0) {
            end++;
        }
        byte[] text = new byte[end];
        buffer.bytes.duplicate().get(text);
        List<KlogEvent> events = new ArrayList<>((int) count);
        for (String[] f : Lines.of(new String(text, StandardCharsets.UTF_8))) {
            EventType type = EventType.of(f[0]);
            events.add(new KlogEvent(type, Lines.number(f[1]), f[2], Lines.partition(f[3]), f[4], Lines.number(f[5]),
                    Lines.number(f[6]), Lines.number(f[7]), f[8]));
        }
        return events;
    }

    /** Closes the stream. */
    @Override
    public void close() {
        handle.close();
    }
}
