package io.klog;

/** The phase of a cleaner pass. */
public enum CleanPhase {
    /** No pass is running. */
    IDLE(0),
    /** Building the offset map from the dirty section. */
    MAP(1),
    /** Rewriting segments. */
    COPY(2),
    /** Swapping in the new segments. */
    SWAP(3);

    private final int code;

    CleanPhase(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }

    static CleanPhase of(int code) {
        return values()[code];
    }
}
