/*
 * klog.hpp: a header-only C++17 wrapper of klog.h. No C++ type crosses the boundary of the shared library.
 *
 * Manager and Log are the log API. The store, which builds queues and tables on it, is in klog_store.hpp.
 *
 *     auto manager = klog::Manager::open("data", {KLOG_OPEN_CREATE_DIRS});
 *     auto log = manager->log("orders", 0, {KLOG_LOG_CREATE});
 *     auto offset = log->append("order-7", "paid");
 *     auto cursor = log->cursor(KLOG_OFFSET_EARLIEST);
 *     for (auto records = cursor->next(); records && !records->empty(); records = cursor->next())
 *         for (klog::RecordRef record : *records) use(record.value_text());
 *
 * Errors. A call that can fail returns Result<T>, which holds a value or a klog::Error. Test it with `if (result)`,
 * then use `*result`, `result->` or `result.error()`. `result.value()` throws the Error. With -fno-exceptions
 * -fno-rtti, value() is unavailable and an allocation failure terminates the program.
 *
 * Handles. Manager, Log, Cursor, Table, View, Appender, WriteBatch, Waiter, Config, Cancel, Job and Events are move-only and
 * close their handle when destroyed. Call close() on a Manager or Appender, because closing flushes and a destructor cannot report
 * errors. Objects may be destroyed in any order; those of a closed manager return KLOG_ERR_CLOSED.
 *
 * Thread safety. Manager, Log, Appender, Waiter, Cancel, Job and Events are thread-safe. Cursor, Batch and Decoder are not.
 * No other thread may use an object while it is moved, closed or destroyed. To interrupt a blocked call, fire its
 * Cancel.
 *
 * Timeouts. A read, view or cursor that times out returns an empty result. A wait or poll returns KLOG_ERR_TIMED_OUT.
 *
 * Lifetimes. Records from a Cursor or Decoder are valid until its next call or its destruction; with KLOG_DEBUG
 * defined, they are then overwritten. A View's bytes are valid until it is destroyed, even after the manager is
 * closed.
 *
 * klog.h documents each call and the KLOG_ERR_ statuses.
 */
#ifndef KLOG_HPP
#define KLOG_HPP

#include "klog_log.hpp"
#include "klog_store.hpp"
#include "klog_table.hpp"
#include "klog_topic_cursor.hpp"
#include "klog_write.hpp"

namespace klog {
inline namespace v0 {

/** Waits for many logs at once. */
class Waiter : public detail::Handle<klog_waiter, klog_waiter_close> {
public:
    Waiter() noexcept = default;
    Waiter(klog_waiter raw, int fd) noexcept : Handle(raw), fd_(fd) {}

    /** A descriptor for epoll, readable while poll() has results. Do not read or close it. */
    int fd() const noexcept { return fd_; }
    /** Registers a one-shot wait: poll() returns user_data when log.wait(offset, options) would return. */
    Result<void> arm(const Log &log, std::int64_t offset, std::uint64_t user_data = 0, const WaitOptions &options = {}) {
        const klog_wait_options opts = options.raw(offset);
        return detail::call(
            [&](klog_error *err) { return klog_waiter_arm(raw(), log.raw(), &opts, user_data, err); });
    }
    /** Returns as many ready entries as fit, or KLOG_ERR_TIMED_OUT. */
    Result<span<const klog_ready>> poll(span<klog_ready> room,
                                        std::chrono::milliseconds timeout = std::chrono::milliseconds(0)) {
        std::size_t count = 0;
        auto done = detail::call([&](klog_error *err) {
            return klog_waiter_poll(raw(), room.data(), room.size(), &count, timeout.count(), err);
        });
        if (!done) return done.error();
        return span<const klog_ready>(room.data(), count);
    }
    Result<void> close() noexcept { return close_now(); }

private:
    int fd_ = -1;
};

/** A manager's event stream. See klog_events_poll for the line format. */
class Events : public detail::Handle<klog_events, klog_events_close> {
public:
    Events() noexcept = default;
    Events(klog_events raw, int fd) noexcept : Handle(raw), fd_(fd) {}

    /** A descriptor for epoll, readable while poll() has results. Do not read or close it. */
    int fd() const noexcept { return fd_; }
    /** Returns events, one per line and oldest first, or KLOG_ERR_TIMED_OUT. */
    Result<std::string> poll(std::chrono::milliseconds timeout = std::chrono::milliseconds(0),
                             const Cancel *cancel = nullptr) {
        std::string lines(4096, '\0');
        for (;;) {
            detail::ErrorPlace err;
            const klog_status status = klog_events_poll(raw(), lines.data(), lines.size(), nullptr, timeout.count(),
                                                        detail::cancel_of(cancel), &err.raw);
            if (status == KLOG_ERR_BUFFER_TOO_SMALL) {
                lines.resize(static_cast<std::size_t>(err.raw.position));
                continue;
            }
            if (status != KLOG_OK) return Error(err.raw);
            lines.resize(std::strlen(lines.c_str()));
            return lines;
        }
    }

private:
    int fd_ = -1;
};

/** A verification or an online backup of a log directory. Closing or destroying it cancels it. */
class Job : public detail::Handle<klog_job, klog_job_close> {
public:
    using Handle::Handle;

    static Result<Job> verify(const std::filesystem::path &dir) {
        return start([&](klog_job *out, klog_error *err) { return klog_verify_start(dir.c_str(), dir.native().size(), out, err); });
    }
    static Result<Job> backup(const std::filesystem::path &dir, const std::filesystem::path &target) {
        return start([&](klog_job *out, klog_error *err) {
            return klog_backup_start(dir.c_str(), dir.native().size(), target.c_str(), target.native().size(), out, err);
        });
    }
    /** As above, with KLOG_BACKUP_OVERWRITE and KLOG_BACKUP_PRUNE. */
    static Result<Job> backup(const std::filesystem::path &dir, const std::filesystem::path &target, uint32_t flags) {
        return start([&](klog_job *out, klog_error *err) {
            return klog_backup_start_with(dir.c_str(), dir.native().size(), target.c_str(), target.native().size(), flags, out, err);
        });
    }
    /** As above, for a target that keeps its records for `keep`, or forever with -1 ms. See klog_backup_start_keeping. */
    static Result<Job> backup(const std::filesystem::path &dir, const std::filesystem::path &target, uint32_t flags,
                              std::chrono::milliseconds keep, std::string_view group = {}) {
        return start([&](klog_job *out, klog_error *err) {
            return klog_backup_start_keeping(dir.c_str(), dir.native().size(), target.c_str(), target.native().size(), flags, keep.count(),
                                             group.data(), group.size(), out, err);
        });
    }
    /** Succeeds if the directory is intact or the backup is complete. After KLOG_ERR_TIMED_OUT the job continues. */
    Result<void> wait(std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) const {
        return detail::call([&](klog_error *err) { return klog_job_wait(raw(), timeout.count(), nullptr, err); });
    }
    /** How far the job is; all zero once it is closed. */
    klog_job_progress progress() const noexcept {
        auto now = klog_init<klog_job_progress>();
        static_cast<void>(klog_job_wait(raw(), 0, &now, nullptr));
        return now;
    }
    /** Returns the findings, one per line. See klog_job_report. */
    Result<std::string> report() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_job_report(raw(), buf, cap, needed, err);
        });
    }
    Result<void> close() noexcept { return close_now(); }

private:
    template <class F>
    static Result<Job> start(F &&f) {
        auto started = detail::call_for(klog_job{}, f);
        if (!started) return started.error();
        return Job(*started);
    }
};

/** Options of Manager::open. See klog_manager_options. */
struct ManagerOptions {
    /**
     * KLOG_OPEN_ bits. Background threads sync, retain and compact the logs, unless KLOG_OPEN_NO_BACKGROUND or now_ms is
     * set, or the manager only reads. Warnings go to standard error unless KLOG_OPEN_QUIET is set.
     */
    std::uint32_t flags = 0;
    const Config *config = nullptr;
    /** Nonzero runs the background threads even with now_ms. */
    std::uint32_t background_threads = 0;
    std::uint32_t recovery_threads = 0;
    /** If set, uses a manual clock that starts at this time. */
    std::optional<std::int64_t> now_ms = std::nullopt;
    /** If set, implies KLOG_OPEN_HAS_BROKER_EPOCH. */
    std::optional<std::int64_t> broker_epoch = std::nullopt;
};

/** A set of open log directories. */
class Manager : public detail::Handle<klog_manager, detail::close_manager> {
public:
    using Handle::Handle;

    static Result<Manager> open(const std::vector<std::filesystem::path> &dirs, const ManagerOptions &options = {}) {
        std::vector<const char *> paths;
        for (const auto &dir : dirs) {
            if (auto valid = detail::check_terminable("a directory's path", {dir.native()}); !valid) return valid.error();
            paths.push_back(dir.c_str());
        }
        auto opts = klog_init<klog_manager_options>();
        opts.flags = options.flags | (options.now_ms ? KLOG_OPEN_MANUAL_CLOCK : 0U) |
                     (options.broker_epoch ? KLOG_OPEN_HAS_BROKER_EPOCH : 0U);
        opts.dirs = paths.data();
        opts.dir_count = paths.size();
        if (options.config != nullptr) opts.config = options.config->raw();
        opts.background_threads = options.background_threads;
        opts.recovery_threads = options.recovery_threads;
        opts.now_ms = options.now_ms.value_or(0);
        opts.broker_epoch = options.broker_epoch.value_or(0);
        klog_manager manager{};
        auto made = detail::call([&](klog_error *err) { return klog_manager_open(&opts, &manager, err); });
        if (!made) return made.error();
        return Manager(manager);
    }
    static Result<Manager> open(const std::filesystem::path &dir, const ManagerOptions &options = {}) {
        return open(std::vector<std::filesystem::path>{dir}, options);
    }

    Result<Log> log(std::string_view topic, std::int32_t partition, const LogOptions &options = {}) {
        auto opts = klog_init<klog_log_options>();
        opts.flags = options.flags;
        if (options.config != nullptr) opts.config = options.config->raw();
        opts.dir = options.dir.empty() ? nullptr : options.dir.data();
        opts.dir_len = options.dir.size();
        klog_log log{};
        auto made = detail::call([&](klog_error *err) {
            return klog_log_open(raw(), topic.data(), topic.size(), partition, &opts, &log, err);
        });
        if (!made) return made.error();
        return Log(log);
    }
    /** Like log() with KLOG_LOG_CREATE, but can select the directory by its id. If the log exists, it opens it. */
    Result<Log> create_log(std::string_view topic, std::int32_t partition, const CreateOptions &options = {}) {
        LogOptions with = options.log;
        with.flags |= options.is_new ? KLOG_LOG_NEW : KLOG_LOG_CREATE;
        if (options.directory_id && with.dir.empty()) {
            // The library takes the id in place of the path.
            with.flags |= KLOG_LOG_DIR_ID;
            with.dir.assign(options.directory_id->begin(), options.directory_id->end());
        }
        return log(topic, partition, with);
    }
    /** Reads a partition or a whole topic, and indexes its keys in memory. */
    Result<Table> table(std::string_view topic, std::int32_t partition = KLOG_ALL_PARTITIONS, const TableOptions &options = {}) {
        auto opts = klog_init<klog_table_options>();
        opts.max_bytes = options.max_bytes;
        opts.cancel = detail::cancel_of(options.cancel);
        auto opened = detail::call_for(klog_table{}, [&](klog_table *out, klog_error *err) {
            return klog_table_open(raw(), topic.data(), topic.size(), partition, &opts, out, err);
        });
        if (!opened) return opened.error();
        return Table(*opened);
    }
    /** Opens a cursor over all partitions of a topic. */
    Result<TopicCursor> topic_cursor(std::string_view topic, const TopicCursorOptions &options = {}) {
        if (auto valid = detail::check_terminable("a group's name", {options.group}); !valid) return valid.error();
        auto opts = klog_init<klog_topic_cursor_options>();
        opts.flags = options.flags;
        opts.group = options.group.empty() ? nullptr : options.group.c_str();
        opts.from_ms = options.from_ms;
        opts.until_ms = options.until_ms;
        opts.isolation = options.isolation;
        opts.memory_bytes = options.memory_bytes;
        int fd = -1;
        auto opened = detail::call_for(klog_topic_cursor{}, [&](klog_topic_cursor *out, klog_error *err) {
            return klog_topic_cursor_open(raw(), topic.data(), topic.size(), &opts, out, &fd, err);
        });
        if (!opened) return opened.error();
        return TopicCursor(*opened, fd);
    }
    /** Returns an empty batch for atomic writes. */
    Result<WriteBatch> write_batch() {
        klog_write_batch batch{};
        auto opened = detail::call([&](klog_error *err) { return klog_write_batch_open(raw(), &batch, err); });
        if (!opened) return opened.error();
        return WriteBatch(batch);
    }
    /** Appends one batch per item (see klog::append_item) and stores each result in its item. Returns the first error. */
    Result<void> append_many(span<klog_packed_item> items, const AppendOptions &options = {}) {
        const klog_append_options opts = options.raw();
        return detail::call(
            [&](klog_error *err) { return klog_append_many_packed(raw(), items.data(), items.size(), &opts, err); });
    }
    Result<void> append_many(span<klog_append_item> items, const AppendOptions &options = {}) {
        const klog_append_options opts = options.raw();
        return detail::call(
            [&](klog_error *err) { return klog_append_many(raw(), items.data(), items.size(), &opts, err); });
    }
    Result<klog_manager_info> info() const {
        return detail::call_for(klog_init<klog_manager_info>(), [&](klog_manager_info *out, klog_error *err) {
            return klog_manager_get_info(raw(), out, err);
        });
    }
    /** Lists the logs, one per line. See klog_manager_list. */
    Result<std::string> list() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_manager_list(raw(), buf, cap, needed, err);
        });
    }
    /** Lists the committed offsets, one per line. See klog_group_list. */
    Result<std::string> group_offsets() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_group_list(raw(), buf, cap, needed, err);
        });
    }
    /** Returns the load report, one finding per line. See klog_manager_report. */
    Result<std::string> report() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_manager_report(raw(), buf, cap, needed, err);
        });
    }
    /** Metrics as OpenMetrics text. */
    Result<std::string> metrics_text() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_metrics_text(raw(), KLOG_METRICS_OPENMETRICS, buf, cap, needed, err);
        });
    }
    /** Lists every value with its labels, or those of one log's topic and partition, as klog_metrics_list does. */
    Result<std::string> metrics_list(const Log *only = nullptr) const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_metrics_list(raw(), raw_of(only), buf, cap, needed, err);
        });
    }
    /** Returns the metrics of one log or of the manager, in the order of klog_metric_describe. */
    Result<std::vector<std::uint64_t>> metrics(const Log *only = nullptr) const {
        std::vector<std::uint64_t> values;
        for (;;) {
            std::size_t count = 0;
            auto done = detail::call([&](klog_error *err) {
                return klog_metrics_read(raw(), raw_of(only), values.data(), values.size(), &count, err);
            });
            if (!done && done.status() != KLOG_ERR_BUFFER_TOO_SMALL) return done.error();
            const bool fits = count <= values.size();
            values.resize(count);
            if (fits && done) return values;
        }
    }
    Result<Waiter> waiter() {
        klog_waiter waiter{};
        int fd = -1;
        auto made = detail::call([&](klog_error *err) { return klog_waiter_open(raw(), &waiter, &fd, err); });
        if (!made) return made.error();
        return Waiter(waiter, fd);
    }
    Result<Events> events(std::uint64_t mask = 0, std::size_t capacity = 0) {
        klog_events events{};
        int fd = -1;
        auto made =
            detail::call([&](klog_error *err) { return klog_events_open(raw(), mask, capacity, &events, &fd, err); });
        if (!made) return made.error();
        return Events(events, fd);
    }
    /** Refreshes one or all logs of a read-only manager with the owner's changes. */
    Result<void> refresh(const Log *only = nullptr) {
        return detail::call([&](klog_error *err) { return klog_manager_refresh(raw(), raw_of(only), err); });
    }
    /** Applies the stated retention limits now. flags: KLOG_DRY_RUN. */
    Result<klog_retain_result> retain(const Log *only = nullptr, std::uint32_t flags = 0) {
        return detail::call_for(klog_init<klog_retain_result>(), [&](klog_retain_result *out, klog_error *err) {
            return klog_retain(raw(), raw_of(only), flags, out, err);
        });
    }
    /** Compacts one log now, or all that are dirty enough. */
    Result<klog_clean_result> clean(const Log *only = nullptr, const CleanOptions &options = {}) {
        const klog_clean_options opts = options.raw();
        return detail::call_for(klog_init<klog_clean_result>(), [&](klog_clean_result *out, klog_error *err) {
            return klog_clean(raw(), raw_of(only), &opts, out, err);
        });
    }
    Result<void> flush() {
        return detail::call([&](klog_error *err) { return klog_flush_all(raw(), 0, err); });
    }
    /** Runs the background tasks that are due. now_ms sets a manual clock first; with the system clock it must be -1. */
    Result<klog_tick_result> tick(std::int64_t now_ms = -1, std::chrono::microseconds budget = std::chrono::microseconds(0)) {
        return detail::call_for(klog_init<klog_tick_result>(), [&](klog_tick_result *out, klog_error *err) {
            return klog_tick(raw(), now_ms, budget.count(), out, err);
        });
    }
    /** Writes checkpoint files now: KLOG_CHECKPOINT_ bits. The high watermarks are always included. */
    Result<void> checkpoint(std::uint32_t which) {
        return detail::call([&](klog_error *err) { return klog_checkpoint(raw(), which, err); });
    }
    /** Loads a log that failed to load. */
    Result<void> retry(std::string_view topic, std::int32_t partition) {
        return detail::call(
            [&](klog_error *err) { return klog_log_retry(raw(), topic.data(), topic.size(), partition, err); });
    }
    /** Drops one of the copies of a partition that was found in several directories. */
    Result<void> resolve(std::string_view topic, std::int32_t partition, std::uint32_t drop_dir) {
        return detail::call([&](klog_error *err) {
            return klog_manager_resolve(raw(), topic.data(), topic.size(), partition, drop_dir, err);
        });
    }
    /** Promotes the future log of an unfinished move. */
    Result<void> promote(std::string_view topic, std::int32_t partition) {
        return detail::call(
            [&](klog_error *err) { return klog_log_promote(raw(), topic.data(), topic.size(), partition, err); });
    }
    /** Returns a directory's path and its status; KLOG_ERR_END after the last directory. */
    Result<std::pair<std::filesystem::path, klog_status>> dir(std::uint32_t index) const {
        klog_status state = KLOG_OK;
        auto path = detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_manager_dir_info(raw(), index, buf, cap, needed, &state, err);
        });
        if (!path) return path.error();
        return std::make_pair(std::filesystem::path(*path), state);
    }
    /** Returns a directory's id, or std::nullopt if it has none; KLOG_ERR_END after the last directory. See klog_manager_dir_id. */
    Result<std::optional<DirectoryId>> dir_id(std::uint32_t index) const {
        DirectoryId id{};
        auto done = detail::call([&](klog_error *err) { return klog_manager_dir_id(raw(), index, id.data(), err); });
        if (!done) return done.error();
        return id == DirectoryId{} ? std::nullopt : std::optional<DirectoryId>(id);
    }
    /** Writes meta.properties; see klog_meta_create. The id has 16 bytes and defaults to a random one. */
    Result<void> own(std::uint32_t dir, std::string_view cluster_id, std::int32_t node_id,
                     const std::uint8_t *directory_id = nullptr) {
        return detail::call([&](klog_error *err) {
            return klog_meta_create(raw(), dir, cluster_id.data(), cluster_id.size(), node_id, directory_id, err);
        });
    }
    Result<void> set_config(const Config &changes) {
        return detail::call([&](klog_error *err) { return klog_manager_set_config(raw(), changes.raw(), err); });
    }
    /**
     * Appends the queued records of appenders, flushes, writes checkpoints and unlocks the directories. With
     * KLOG_CLOSE_ABANDON nothing is written. After KLOG_ERR_TIMED_OUT (timeout -1: no limit) the shutdown continues; call
     * close() again to wait for it.
     */
    Result<void> close(std::uint32_t flags = 0, std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) {
        detail::ErrorPlace err;
        const klog_status status = klog_manager_close(raw(), flags, timeout.count(), &err.raw);
        if (status != KLOG_ERR_TIMED_OUT) release();
        if (status != KLOG_OK) return Error(err.raw);
        return {};
    }

private:
    static klog_log raw_of(const Log *log) noexcept { return log != nullptr ? log->raw() : klog_log{0}; }
};

/** Creates an item for Manager::append_many. The batch must outlive that call. */
inline klog_packed_item append_item(const Log &log, const Batch &records) noexcept {
    klog_packed_item item{};
    item.log = log.raw();
    item.packed = records.packed().data();
    item.len = records.packed().size();
    return item;
}
/** Overload for C structs. */
inline klog_append_item append_item(const Log &log, span<const klog_record> records) noexcept {
    klog_append_item item{};
    item.log = log.raw();
    item.records = records.data();
    item.count = records.size();
    return item;
}

/** Returns the progress of an open running in another thread, or KLOG_ERR_END. See klog_manager_open_progress. */
inline Result<klog_open_progress> open_progress(const std::filesystem::path &dir) {
    return detail::call_for(klog_init<klog_open_progress>(), [&](klog_open_progress *out, klog_error *err) {
        const std::string &path = dir.native();
        return klog_manager_open_progress(path.data(), path.size(), out, nullptr, 0, nullptr, err);
    });
}

/** Describes the metric at index; KLOG_ERR_END after the last one. Its strings are static. */
inline Result<klog_metric> describe_metric(std::uint32_t index) {
    return detail::call_for(klog_init<klog_metric>(),
                            [&](klog_metric *out, klog_error *err) { return klog_metric_describe(index, out, err); });
}

/** Returns the partition that Kafka's Java producer chooses for a key. */
inline Result<std::int32_t> partition_for_key(bytes_view key, std::int32_t partitions) {
    return detail::call_for(std::int32_t{-1}, [&](std::int32_t *out, klog_error *err) {
        return klog_partition_for_key(key.data(), key.size(), partitions, out, err);
    });
}
/** Overload for strings. */
template <class K, std::enable_if_t<detail::is_text<K> && !detail::is_bytes<K>, int> = 0>
Result<std::int32_t> partition_for_key(const K &key, std::int32_t partitions) {
    return partition_for_key(bytes(key), partitions);
}

/** Checks that the loaded library supports this header. */
inline Result<void> check_library() {
    return detail::call([](klog_error *err) { return klog_abi_check(KLOG_ABI, KLOG_LAYOUT_HASH, err); });
}

} // namespace v0
} // namespace klog

#endif /* KLOG_HPP */
