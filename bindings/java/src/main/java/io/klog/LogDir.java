package io.klog;

import java.util.Objects;
import java.util.Optional;
import java.util.UUID;

/** A directory of a manager. */
public final class LogDir {
    private final int index;
    private final String path;
    private final Status state;
    private final UUID id;

    /** As the library tells of it. */
    LogDir(int index, String path, Status state, UUID id) {
        this.index = index;
        this.path = path;
        this.state = state;
        this.id = id;
    }

    /**
     * Its number.
     *
     * @return its number
     */
    public int index() {
        return index;
    }

    /**
     * Its path.
     *
     * @return its path
     */
    public String path() {
        return path;
    }

    /**
     * {@link Status#OK}, or what took it offline.
     *
     * @return {@link Status#OK}, or what took it offline
     */
    public Status state() {
        return state;
    }

    /**
     * Returns the {@code directory.id} of its meta.properties, which {@link KlogManager#createMeta} assigns.
     *
     * @return empty if the directory has no id, or if that file could not be read
     */
    public Optional<UUID> id() {
        return Optional.ofNullable(id);
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof LogDir)) {
            return false;
        }
        LogDir that = (LogDir) other;
        return index == that.index && Objects.equals(path, that.path) && state == that.state && Objects.equals(id, that.id);
    }

    @Override
    public int hashCode() {
        return Objects.hash(index, path, state, id);
    }

    @Override
    public String toString() {
        return "LogDir(index=" + index + ", path=" + path + ", state=" + state + ")";
    }
}
