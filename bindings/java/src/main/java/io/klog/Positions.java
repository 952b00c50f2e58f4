package io.klog;

import java.util.ArrayList;
import java.util.List;

/** Reads arrays of klog_position. */
final class Positions {
    /** A call that writes positions and their number. */
    interface Source {
        int into(Frame frame, long buffer, long capacity, long count);
    }

    private Positions() {
    }

    /** Repeats a call until its positions fit. */
    static List<Position> read(Source source) {
        Frame frame = Frame.take();
        try {
            for (long capacity = 256;; capacity = frame.numberValue()) {
                DirectBuffer buffer = frame.bulk(DirectBuffer.grown(0, capacity * Layout.POSITION_SIZE));
                int status = source.into(frame, buffer.address, capacity, frame.number());
                if (status != Status.BUFFER_TOO_SMALL.code()) {
                    frame.check(status);
                    return of(buffer, (int) frame.numberValue());
                }
            }
        } finally {
            frame.give();
        }
    }

    static List<Position> of(DirectBuffer buffer, int count) {
        List<Position> positions = new ArrayList<>(count);
        for (int at = 0; at < count * Layout.POSITION_SIZE; at += Layout.POSITION_SIZE) {
            positions.add(new Position(buffer.bytes.getInt(at + Layout.POSITION_PARTITION),
                    buffer.bytes.getLong(at + Layout.POSITION_OFFSET)));
        }
        return positions;
    }
}
