package io.klog;

/** The Kafka code and the flags that the library gives an error of each status. */
final class StatusDefaults {
    private StatusDefaults() {
    }

    static int kafkaCode(Status status) {
        switch (status) {
            case INVALID_ARGUMENT:
            case OFFSETS_OUT_OF_ORDER:
            case UNEXPECTED_APPEND_OFFSET:
            case SEGMENT_OVERFLOW:
            case DUPLICATE_LOG:
            case DIR_LOCKED:
            case CORRUPT_INDEX:
            case CORRUPT_STATE:
            case CLEAN_ABORTED:
            case CLEAN_PAUSED:
            case NO_MEMORY:
            case LIMIT:
            case PANIC:
            case POISONED:
            case BUG:
                return -1;
            case OFFSET_OUT_OF_RANGE:
                return 1;
            case CORRUPT_MESSAGE:
                return 2;
            case UNKNOWN_TOPIC_OR_PARTITION:
                return 3;
            case TIMED_OUT:
                return 7;
            case MESSAGE_TOO_LARGE:
                return 10;
            case INVALID_TOPIC_EXCEPTION:
                return 17;
            case RECORD_LIST_TOO_LARGE:
                return 18;
            case INVALID_TIMESTAMP:
                return 32;
            case UNSUPPORTED:
                return 35;
            case INVALID_PARTITIONS:
                return 37;
            case INVALID_CONFIG:
            case UNKNOWN_CONFIG:
                return 40;
            case UNSUPPORTED_FOR_MESSAGE_FORMAT:
                return 43;
            case OUT_OF_ORDER_SEQUENCE_NUMBER:
                return 45;
            case INVALID_PRODUCER_EPOCH:
                return 47;
            case INVALID_TXN_STATE:
                return 48;
            case TRANSACTION_COORDINATOR_FENCED:
                return 52;
            case CLOSED:
            case KAFKA_STORAGE_ERROR:
            case NO_SPACE:
            case DIR_OFFLINE:
            case NO_FILES:
            case LOG_FULL:
                return 56;
            case LOG_DIR_NOT_FOUND:
                return 57;
            case FENCED_LEADER_EPOCH:
                return 74;
            case UNKNOWN_LEADER_EPOCH:
                return 75;
            case UNSUPPORTED_COMPRESSION_TYPE:
                return 76;
            case INVALID_RECORD:
                return 87;
            case INCONSISTENT_TOPIC_ID:
                return 103;
            case OFFSET_MOVED_TO_TIERED_STORAGE:
                return 109;
            default:
                return 0;
        }
    }

    static int flags(Status status) {
        switch (status) {
            case NULL_ARGUMENT:
            case INVALID_ARGUMENT:
            case STRUCT_SIZE:
            case ABI:
            case UNSUPPORTED:
            case NULL_HANDLE:
            case WRONG_KIND:
            case STALE_HANDLE:
            case FORKED:
            case TOO_LARGE:
                return Layout.ERRF_CALLER_BUG;
            case PANIC:
            case POISONED:
            case BUG:
                return Layout.ERRF_FATAL;
            case BUSY:
            case TIMED_OUT:
            case CANCELLED:
            case WOULD_BLOCK:
            case QUEUE_FULL:
            case NO_SPACE:
            case NO_FILES:
            case LOG_FULL:
            case CLEAN_ABORTED:
            case CLEAN_PAUSED:
            case NO_MEMORY:
            case LIMIT:
                return Layout.ERRF_RETRIABLE;
            default:
                return 0;
        }
    }
}
