package io.klog;

/** What a backup may destroy in its target. By default it only follows the source's retention and compaction. */
public final class BackupOptions {
    private int flags;

    /** Creates the defaults. */
    public BackupOptions() {
    }

    /**
     * Replaces a log that is another log of the same name, or that holds records which the source lacks.
     *
     * @param on true to enable
     * @return this
     */
    public BackupOptions overwrite(boolean on) {
        flags = on ? flags | Layout.BACKUP_OVERWRITE : flags & ~Layout.BACKUP_OVERWRITE;
        return this;
    }

    /**
     * Removes the logs that the source does not have, if everything else succeeds.
     *
     * @param on true to enable
     * @return this
     */
    public BackupOptions prune(boolean on) {
        flags = on ? flags | Layout.BACKUP_PRUNE : flags & ~Layout.BACKUP_PRUNE;
        return this;
    }

    static int flags(BackupOptions options) {
        return options == null ? 0 : options.flags;
    }
}
