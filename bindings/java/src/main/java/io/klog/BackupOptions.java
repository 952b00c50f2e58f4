package io.klog;

import java.time.Duration;

/** What a backup may destroy in its target. By default it only follows the source's retention and compaction. */
public final class BackupOptions {
    private int flags;
    private long keepMs;
    private String group;

    /** Creates the defaults. */
    public BackupOptions() {
    }

    /**
     * Replaces a log that is another log of the same name, or that holds records which the source lacks.
     * Also discards the offsets that consumers have committed in the target.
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

    /**
     * Makes the target a history: its logs keep their records for this long, whatever the source deletes. The target stores the choice.
     * Compacted logs still follow their source. A store has no history.
     *
     * @param time at least a millisecond
     * @return this
     */
    public BackupOptions keep(Duration time) {
        if (time.toMillis() <= 0) {
            throw new IllegalArgumentException("keep is " + time + "; it must be at least a millisecond");
        }
        keepMs = time.toMillis();
        return this;
    }

    /**
     * As {@link #keep}, for a history that deletes nothing.
     *
     * @return this
     */
    public BackupOptions keepForever() {
        keepMs = -1;
        return this;
    }

    /**
     * Commits the end of each copied log for a consumer group in the source. A topic that lists the group in klog.retention.groups
     * keeps the records that are not copied yet.
     *
     * @param name the group
     * @return this
     */
    public BackupOptions group(String name) {
        group = name;
        return this;
    }

    int start(Backend calls, Frame frame, byte[] dir, byte[] target) {
        return calls.backupStartKeeping(frame.put(dir), frame.length(), frame.put(target), frame.length(), flags, keepMs,
                frame.put(group), frame.length(), frame.number(), frame.error());
    }

    static int flagsForStore(BackupOptions options) {
        if (options != null && (options.keepMs != 0 || options.group != null)) {
            throw new IllegalArgumentException("the backup of a store takes neither keep nor group");
        }
        return options == null ? 0 : options.flags;
    }
}
