package io.klog;

/** The kind of a checkpoint file. */
public enum CheckpointType {
    /** Recovery points. */
    RECOVERY_POINT,
    /** Log start offsets. */
    LOG_START
}
