package io.klog;

import java.util.Collections;
import java.util.List;

/**
 * The base class of klog's errors. {@link #status()} identifies the error, and {@link io.klog.errors} has a subclass
 * for each kind. A failed call changes nothing, unless documented otherwise.
 */
public class KlogException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The details of an error, filled in by klog. */
    public static final class Details {
        Status status = Status.UNKNOWN;
        String statusName = "";
        String kafkaName = "NONE";
        String message = "";
        String path = "";
        int kafkaCode;
        int errno;
        int flags;
        int partition = -1;
        int recordIndex = -1;
        long offset = -1;
        long resumeOffset = -1;
        long position = -1;
        List<RecordError> recordErrors = Collections.emptyList();

        Details() {
        }

        private String text() {
            return message.isEmpty() ? statusName : statusName + ": " + message;
        }
    }

    private final transient Details details;

    /** The precise reason; it and the message outlive serialisation. */
    private final Status status;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    protected KlogException(Details details) {
        super(details.text());
        this.details = details;
        this.status = details.status;
    }

    /** After deserialisation what is left is the message and the status. */
    private Details details() {
        return details != null ? details : new Details();
    }

    /**
     * The precise reason.
     *
     * @return klog's status
     */
    public Status status() {
        return status;
    }

    /**
     * Kafka's error code for the same failure.
     *
     * @return the code of Kafka's protocol; 0 where it has none, which a broker must replace because it means success
     */
    public int kafkaCode() {
        return details().kafkaCode;
    }

    /**
     * The name of {@link #kafkaCode()}.
     *
     * @return such as {@code OFFSET_OUT_OF_RANGE}; {@code NONE} where Kafka has none
     */
    public String error() {
        return details().kafkaName;
    }

    /**
     * The operating system's error number.
     *
     * @return errno; 0 without one
     */
    public int errno() {
        return details().errno;
    }

    /**
     * The file or directory concerned.
     *
     * @return its path; empty if none
     */
    public String path() {
        return details().path;
    }

    /**
     * The partition concerned.
     *
     * @return its number; -1 if none
     */
    public int partition() {
        return details().partition;
    }

    /**
     * The offset concerned.
     *
     * @return the offset; -1 if none
     */
    public long offset() {
        return details().offset;
    }

    /**
     * Where to continue after {@link KlogLog#read(long, java.nio.ByteBuffer)} met a corrupt batch, or where a {@link
     * Cursor} continues after a truncation, which removed the records from {@link #offset()} on.
     *
     * @return the offset to resume at; -1 for other errors
     */
    public long resumeOffset() {
        return details().resumeOffset;
    }

    /** Takes the next offset of a failed read, which is 0 unless the library set it. A truncation may set it to 0. */
    KlogException resumingAt(long nextOffset) {
        details.resumeOffset = nextOffset > 0 || (details.flags & Layout.ERRF_LOG_TRUNCATED) != 0 ? nextOffset : -1;
        return this;
    }

    /**
     * The byte concerned, in a file or buffer.
     *
     * @return its position; -1 if none
     */
    public long position() {
        return details().position;
    }

    /**
     * The index of the input record concerned, or a line number.
     *
     * @return its index; -1 if none
     */
    public int recordIndex() {
        return details().recordIndex;
    }

    /**
     * The errors of the rejected records of an append, where known.
     *
     * @return by rising index
     */
    public List<RecordError> recordErrors() {
        return Collections.unmodifiableList(details().recordErrors);
    }

    /**
     * Whether the same call may succeed later.
     *
     * @return true if it may
     */
    public boolean retriable() {
        return (details().flags & Layout.ERRF_RETRIABLE) != 0;
    }

    /**
     * Whether the manager must be closed.
     *
     * @return true if it must
     */
    public boolean fatal() {
        return (details().flags & Layout.ERRF_FATAL) != 0;
    }

    /**
     * Whether the log's directory went offline.
     *
     * @return true if it did
     */
    public boolean dirOffline() {
        return (details().flags & Layout.ERRF_DIR_OFFLINE) != 0;
    }
}
