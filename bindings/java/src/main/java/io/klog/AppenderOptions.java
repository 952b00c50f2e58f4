package io.klog;

import java.time.Duration;

/** Options of an {@link Appender}. */
public final class AppenderOptions {
    /** All defaults. */
    static final AppenderOptions DEFAULT = new AppenderOptions();

    private AppendOptions append;
    private long batchBytes;
    private long queueBytes;
    private long lingerMicros;

    /** All defaults: batches of 64 KiB, a queue of 16 MiB, no lingering. */
    public AppenderOptions() {
    }

    /**
     * Sets the options for each batch. The origin must be a client, with no expected log end. A producer's sequence
     * numbers continue across batches.
     *
     * @param options null for all defaults
     * @return this
     */
    public AppenderOptions append(AppendOptions options) {
        append = options;
        return this;
    }

    /**
     * Sets the uncompressed batch size, which {@code max.message.bytes} also limits.
     *
     * @param bytes 0 is 65536
     * @return this
     */
    public AppenderOptions batchBytes(long bytes) {
        batchBytes = bytes;
        return this;
    }

    /**
     * Sets the number of pending bytes at which adding blocks.
     *
     * @param bytes 0 is 16777216
     * @return this
     */
    public AppenderOptions queueBytes(long bytes) {
        queueBytes = bytes;
        return this;
    }

    /**
     * Sets how long a background thread lets a partial batch wait for more records.
     *
     * @param time zero unless set
     * @return this
     */
    public AppenderOptions linger(Duration time) {
        lingerMicros = time.toNanos() / 1000;
        return this;
    }

    /** Lays the options out in a frame, with those of the appends. */
    static long in(Frame frame, AppenderOptions options) {
        AppenderOptions o = options == null ? DEFAULT : options;
        long append = AppendOptions.inOfMany(frame, o.append);
        long address = frame.in(Layout.APPENDER_OPTIONS_SIZE);
        frame.inLong(Layout.APPENDER_OPTIONS_APPEND, append);
        frame.inLong(Layout.APPENDER_OPTIONS_BATCH_BYTES, o.batchBytes);
        frame.inLong(Layout.APPENDER_OPTIONS_QUEUE_BYTES, o.queueBytes);
        frame.inLong(Layout.APPENDER_OPTIONS_LINGER_US, o.lingerMicros);
        return address;
    }
}
