/* klog_log.hpp: Log, Config, Appender and their options. Include klog.hpp instead. */
#ifndef KLOG_LOG_HPP
#define KLOG_LOG_HPP

#include <array>
#include <memory>

#include "klog_data.hpp"

namespace klog {
inline namespace v0 {

/** A set of Kafka configuration keys. Calls copy it, so it need not outlive them. */
class Config : public detail::Handle<klog_config, klog_config_close> {
public:
    using Handle::Handle;

    /** Broker keys, with overrides of single topics. */
    static Result<Config> broker() { return create(KLOG_CONFIG_BROKER); }
    /** Topic keys. Only a stated limit deletes records. */
    static Result<Config> topic() { return create(KLOG_CONFIG_TOPIC); }

    Result<void> set(std::string_view key, std::string_view value) {
        return detail::call([&](klog_error *err) {
            return klog_config_set(raw(), key.data(), key.size(), value.data(), value.size(), err);
        });
    }
    /** Sets a topic key in a broker config; see topic(). */
    Result<void> set_topic(std::string_view topic, std::string_view key, std::string_view value) {
        return detail::call([&](klog_error *err) {
            return klog_config_set_topic(raw(), topic.data(), topic.size(), key.data(), key.size(), value.data(),
                                         value.size(), err);
        });
    }
    /** Parses text in the .properties format. klog_config_load says which unknown keys it refuses. */
    Result<void> load(std::string_view properties) {
        return detail::call(
            [&](klog_error *err) { return klog_config_load(raw(), properties.data(), properties.size(), err); });
    }
    /** Describes the key at index; KLOG_ERR_END after the last one. */
    static Result<std::string> describe(std::uint32_t index) {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_config_describe(index, buf, cap, needed, err);
        });
    }
    Result<std::string> get(std::string_view key) const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_config_get(raw(), key.data(), key.size(), buf, cap, needed, err);
        });
    }

private:
    static Result<Config> create(std::uint32_t kind) {
        klog_config config{};
        auto made = detail::call([&](klog_error *err) { return klog_config_create(kind, &config, err); });
        if (!made) return made.error();
        return Config(config);
    }
};

/** A record that owns its bytes, which its copies share. */
class RecordCopy : public RecordRef {
    friend class Log;

    struct Storage {
        klog_record record{};
        std::vector<std::byte> bytes = std::vector<std::byte>(1024);
    };

    explicit RecordCopy(std::shared_ptr<Storage> storage) noexcept
        : RecordRef(storage->record), storage_(std::move(storage)) {}

    std::shared_ptr<Storage> storage_;
};

/** Options of Manager::log. See klog_log_options. */
struct LogOptions {
    /**
     * KLOG_LOG_MANUAL_HW lets the caller move the high watermark with Log::set_high_watermark(). It resumes from its
     * checkpoint, clamped to the log, or from the log start if it has none. A log that klog has created stores the
     * choice, and every later open honours it, with or without the flag, until Log::release_high_watermark().
     *
     * KLOG_LOG_NEW is like KLOG_LOG_CREATE, but also works while a log directory is offline. See klog.h for what the
     * caller must guarantee.
     */
    std::uint32_t flags = 0;
    /** Replaces the topic's overrides; see Config::topic(). */
    const Config *config = nullptr;
    /** The directory in which to create the log. Default: the one with the fewest logs, or the next if that fails. */
    std::string dir = {};
};

/** The directory.id of a log directory. */
using DirectoryId = std::array<std::uint8_t, 16>;

/** Options of Manager::create_log. */
struct CreateOptions {
    /** Creates the log even while a log directory is offline. See KLOG_LOG_NEW for what the caller must guarantee. */
    bool is_new = false;
    /** Selects the directory, if log.dir is empty. As in Kafka, an id that no directory has is ignored. */
    std::optional<DirectoryId> directory_id = std::nullopt;
    /** The options of Manager::log. KLOG_LOG_CREATE is implied. */
    LogOptions log = {};
};

/** A segment of a log. See klog_segment. */
struct Segment {
    std::int64_t base_offset = 0;
    /** The base offset of the next segment or, for the active segment, the log end offset. */
    std::int64_t end_offset = 0;
    /** The size of its batches. A preallocated file is longer. */
    std::uint64_t bytes = 0;
    /** -1 if its records have no timestamp. */
    std::int64_t max_timestamp_ms = -1;
    /** Its .log file. */
    std::filesystem::path path = {};
    bool is_active = false;
};

/** Wait options. See klog_wait_options. */
struct WaitOptions {
    std::uint32_t kind = KLOG_WAIT_LOG_END;
    std::uint64_t min_bytes = 0;
    /** -1 waits indefinitely. */
    std::chrono::milliseconds timeout = std::chrono::milliseconds(-1);
    /** Cancels the wait. Not allowed with Waiter::arm. */
    const Cancel *cancel = nullptr;

    klog_wait_options raw(std::int64_t offset) const noexcept {
        auto raw = klog_init<klog_wait_options>();
        raw.kind = kind;
        raw.offset = offset;
        raw.min_bytes = min_bytes;
        raw.timeout_ms = timeout.count();
        raw.cancel = detail::cancel_of(cancel);
        return raw;
    }
};

/** Compaction options. See klog_clean_options. */
struct CleanOptions {
    std::uint32_t flags = 0;
    double min_dirty_ratio = 0;
    std::uint64_t map_bytes = 0;
    std::uint64_t io_bytes_per_second = 0;
    std::uint32_t max_logs = 0;
    /** 0 means no limit. */
    std::chrono::milliseconds timeout = std::chrono::milliseconds(0);
    const Cancel *cancel = nullptr;
    /** If set, implies KLOG_CLEAN_HAS_FIRST_DIRTY. */
    std::optional<std::int64_t> first_dirty_offset = std::nullopt;

    klog_clean_options raw() const noexcept {
        auto raw = klog_init<klog_clean_options>();
        raw.flags = flags | (first_dirty_offset ? KLOG_CLEAN_HAS_FIRST_DIRTY : 0U);
        raw.min_dirty_ratio = min_dirty_ratio;
        raw.map_bytes = map_bytes;
        raw.io_bytes_per_second = io_bytes_per_second;
        raw.max_logs = max_logs;
        raw.timeout_ms = timeout.count();
        raw.cancel = detail::cancel_of(cancel);
        raw.first_dirty_offset = first_dirty_offset.value_or(0);
        return raw;
    }
};

/** Appender options. See klog_appender_options. */
struct AppenderOptions {
    AppendOptions append = {};
    std::uint64_t batch_bytes = 0;
    std::uint64_t queue_bytes = 0;
    std::chrono::microseconds linger = std::chrono::microseconds(0);
};

/** Combines small appends from many threads into larger batches. The destructor flushes; close() also reports errors. */
class Appender : public detail::Handle<klog_appender, detail::close_appender> {
public:
    using Handle::Handle;

    /**
     * Queues records atomically and returns their ticket. Blocks while the queue is full, or returns
     * KLOG_ERR_QUEUE_FULL if timeout is 0.
     */
    Result<std::uint64_t> add(const Batch &records, std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) {
        const bytes_view packed = records.packed();
        return detail::call_for(std::uint64_t{0}, [&](std::uint64_t *ticket, klog_error *err) {
            return klog_appender_add_packed(raw(), packed.data(), packed.size(), timeout.count(), ticket, err);
        });
    }
    /** Overload for C structs. */
    Result<std::uint64_t> add(span<const klog_record> records,
                              std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) {
        return detail::call_for(std::uint64_t{0}, [&](std::uint64_t *ticket, klog_error *err) {
            return klog_appender_add(raw(), records.data(), records.size(), timeout.count(), ticket, err);
        });
    }
    /** Queues one record. A timestamp of 0 means now. */
    Result<std::uint64_t> add(std::optional<bytes_view> key, std::optional<bytes_view> value,
                              std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        const klog_record record = detail::plain_record(key, value, timestamp_ms);
        return add(span<const klog_record>(&record, 1));
    }
    Result<std::uint64_t> add(std::string_view key, std::string_view value,
                              std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        return add(bytes(key), bytes(value), timestamp_ms);
    }
    /** Overload for any mix of text, bytes and std::nullopt. */
    template <class K, class V, detail::if_mixed<K, V> = 0>
    Result<std::uint64_t> add(const K &key, const V &value, std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        return add(detail::as_bytes(key), detail::as_bytes(value), timestamp_ms);
    }
    /** Waits for a ticket's result. After KLOG_ERR_TIMED_OUT the caller can wait again. */
    Result<klog_append_result> wait(std::uint64_t ticket, std::chrono::milliseconds timeout = std::chrono::milliseconds(-1),
                                    const Cancel *cancel = nullptr) {
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_appender_wait(raw(), ticket, timeout.count(), detail::cancel_of(cancel), out, err);
        });
    }
    /** Appends all queued records. Returns the first error since the last flush. */
    Result<void> flush(std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) {
        return detail::call([&](klog_error *err) { return klog_appender_flush(raw(), timeout.count(), err); });
    }
    /** Flushes and closes. KLOG_CLOSE_DISCARD drops the queued records instead. */
    Result<void> close(std::uint32_t flags = 0) {
        return detail::call([&](klog_error *err) {
            return klog_appender_close((flags & KLOG_CLOSE_KEEP_RESULTS) != 0 ? raw() : release(), flags, err);
        });
    }
};

/** The log of one partition. */
class Log : public detail::Handle<klog_log, klog_log_close> {
public:
    using Handle::Handle;

    Result<klog_append_result> append(const Batch &records, const AppendOptions &options = {}) {
        const bytes_view packed = records.packed();
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_append_packed(raw(), packed.data(), packed.size(), &opts, out, err);
        });
    }
    /** Appends C structs without an intermediate copy. */
    Result<klog_append_result> append(span<const klog_record> records, const AppendOptions &options = {}) {
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_append(raw(), records.data(), records.size(), &opts, out, err);
        });
    }
    /**
     * Appends encoded record batches. An incomplete batch at the end returns KLOG_ERR_CORRUPT_MESSAGE, except that a
     * follower ignores it.
     */
    Result<klog_append_result> append_raw(bytes_view batches, const AppendOptions &options = {}) {
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_append_batches(raw(), batches.data(), batches.size(), &opts, out, err);
        });
    }
    /** Appends one record and returns its offset. A timestamp of 0 means now. */
    Result<std::int64_t> append(std::optional<bytes_view> key, std::optional<bytes_view> value,
                                std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *offset, klog_error *err) {
            return klog_append_one(raw(), key ? detail::there(*key) : nullptr, key ? key->size() : 0,
                                   value ? detail::there(*value) : nullptr, value ? value->size() : 0, timestamp_ms, offset,
                                   err);
        });
    }
    Result<std::int64_t> append(std::string_view key, std::string_view value,
                                std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        return append(bytes(key), bytes(value), timestamp_ms);
    }
    /** Overload for any mix of text, bytes and std::nullopt: append("key", std::nullopt) appends a tombstone. */
    template <class K, class V, detail::if_mixed<K, V> = 0>
    Result<std::int64_t> append(const K &key, const V &value, std::int64_t timestamp_ms = KLOG_TIMESTAMP_NOW) {
        return append(detail::as_bytes(key), detail::as_bytes(value), timestamp_ms);
    }
    Result<klog_append_result> append_marker(std::int64_t producer_id, std::int32_t producer_epoch, bool commit,
                                             std::int32_t coordinator_epoch) {
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_append_marker(raw(), producer_id, producer_epoch, commit ? 1U : 0U, coordinator_epoch, out, err);
        });
    }
    /** Like append_marker(), with the leader epoch, KLOG_APPEND_TXN_V2 and other options. See klog_append_marker_with. */
    Result<klog_append_result> append_marker_with(std::int64_t producer_id, std::int32_t producer_epoch, bool commit,
                                                  std::int32_t coordinator_epoch, const AppendOptions &options) {
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_append_marker_with(raw(), producer_id, producer_epoch, commit ? 1U : 0U, coordinator_epoch, &opts, out, err);
        });
    }

    /** Opens an Appender for this log. */
    Result<Appender> appender(const AppenderOptions &options = {}) {
        const klog_append_options append = options.append.raw();
        auto opts = klog_init<klog_appender_options>();
        opts.append = &append;
        opts.batch_bytes = options.batch_bytes;
        opts.queue_bytes = options.queue_bytes;
        opts.linger_us = options.linger.count();
        klog_appender appender{};
        auto made = detail::call([&](klog_error *err) { return klog_appender_open(raw(), &opts, &appender, err); });
        if (!made) return made.error();
        return Appender(appender);
    }

    /**
     * Reads complete batches into a buffer. bytes is 0 at the log end or after a timeout. Returns
     * KLOG_ERR_BUFFER_TOO_SMALL if the first batch does not fit; view() has no such limit. offset may be
     * KLOG_OFFSET_EARLIEST; the first batch can still hold records below the log start offset.
     */
    Result<klog_read_result> read(std::int64_t offset, span<std::byte> buffer, const ReadOptions &options = {}) const {
        const klog_read_options opts = options.raw();
        auto result = klog_init<klog_read_result>();
        detail::ErrorPlace err;
        const klog_status status = klog_read(raw(), offset, &opts, buffer.data(), buffer.size(), &result, &err.raw);
        if (status != KLOG_OK && !detail::is_nothing(status)) return Error(err.raw);
        return result;
    }
    /** Returns the record at an offset or KLOG_OFFSET_LAST; std::nullopt if there is none. See klog_get. */
    Result<std::optional<RecordCopy>> get(std::int64_t offset, std::uint32_t isolation = KLOG_ISOLATION_DECIDED) const {
        auto into = std::make_shared<RecordCopy::Storage>();
        for (;;) {
            detail::ErrorPlace err;
            std::size_t needed = 0;
            const klog_status status =
                klog_get(raw(), offset, isolation, into->bytes.data(), into->bytes.size(), &into->record, &needed, &err.raw);
            if (status == KLOG_OK) return std::optional<RecordCopy>(RecordCopy(std::move(into)));
            if (status == KLOG_ERR_END) return std::optional<RecordCopy>();
            if (status != KLOG_ERR_BUFFER_TOO_SMALL) return Error(err.raw);
            into->bytes.resize(needed);
        }
    }
    Result<Cursor> cursor(std::int64_t from, const ReadOptions &options = {}) const {
        const klog_read_options opts = options.raw();
        klog_cursor cursor{};
        auto made = detail::call([&](klog_error *err) { return klog_cursor_open(raw(), from, &opts, &cursor, err); });
        if (!made) return made.error();
        return Cursor(cursor, options.max_records);
    }
    /**
     * Opens a cursor at a group's committed offset. reset is a KLOG_RESET_ constant. If compaction has removed a tombstone that
     * the group has not read, this call or a read returns KLOG_ERR_OFFSET_OUT_OF_RANGE once; see klog_cursor_resume.
     */
    Result<Cursor> resume(std::string_view group, std::uint32_t reset = KLOG_RESET_EARLIEST,
                          const ReadOptions &options = {}) const {
        const klog_read_options opts = options.raw();
        auto opened = detail::call_for(klog_cursor{}, [&](klog_cursor *out, klog_error *err) {
            return klog_cursor_resume(raw(), group.data(), group.size(), reset, &opts, out, err);
        });
        if (!opened) return opened.error();
        return Cursor(*opened, options.max_records);
    }
    /** Stores the next offset that a group will read. */
    Result<void> commit_offset(std::string_view group, std::int64_t next, std::uint32_t durability = KLOG_DURABILITY_PAGE_CACHE) {
        return detail::call(
            [&](klog_error *err) { return klog_group_commit(raw(), group.data(), group.size(), next, durability, err); });
    }
    /** Returns a group's committed offset, or -1 if it has none. */
    Result<std::int64_t> committed_offset(std::string_view group) const {
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *out, klog_error *err) {
            return klog_group_fetch(raw(), group.data(), group.size(), out, err);
        });
    }
    Result<void> delete_offset(std::string_view group) {
        return detail::call([&](klog_error *err) { return klog_group_delete(raw(), group.data(), group.size(), err); });
    }
    /** Opens a zero-copy view; empty() at the log end or after a timeout. from may be KLOG_OFFSET_EARLIEST, as in read(). */
    Result<View> view(std::int64_t from, const ReadOptions &options = {}) const {
        const klog_read_options opts = options.raw();
        klog_view view{};
        auto info = klog_init<klog_view_info>();
        detail::ErrorPlace err;
        const klog_status status = klog_view_open(raw(), from, &opts, &view, &info, &err.raw);
        if (detail::is_nothing(status)) {
            if (from == KLOG_OFFSET_EARLIEST) {
                const auto now = this->info();
                if (!now) return now.error();
                from = now->log_start_offset;
            }
            info.fd = -1;
            info.first_offset = info.next_offset = from;
        } else if (status != KLOG_OK) {
            return Error(err.raw);
        }
        return View(view, info);
    }

    /** Waits until the watched offset is greater than offset and returns it, or KLOG_ERR_TIMED_OUT. */
    Result<std::int64_t> wait(std::int64_t offset, const WaitOptions &options = {}) const {
        const klog_wait_options opts = options.raw(offset);
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *end, klog_error *err) {
            return klog_wait(raw(), &opts, end, err);
        });
    }

    /** Waits until an append of this size fits; 0 stands for the last one that did not. See klog_wait_for_space. */
    Result<void> wait_for_space(std::uint64_t bytes = 0,
                               std::chrono::milliseconds timeout = std::chrono::milliseconds(-1),
                               const Cancel *cancel = nullptr) {
        return detail::call([&](klog_error *err) {
            return klog_wait_for_space(raw(), bytes, timeout.count(), detail::cancel_of(cancel), err);
        });
    }

    Result<std::int64_t> end_offset() const noexcept {
        std::int64_t end = -1;
        const klog_status status = klog_log_end_offset(raw(), &end);
        if (status != KLOG_OK) return Error(status);
        return end;
    }
    Result<klog_log_info> info() const {
        return detail::call_for(klog_init<klog_log_info>(),
                                [&](klog_log_info *out, klog_error *err) { return klog_log_get_info(raw(), out, err); });
    }
    /** Lists the segments as of one moment, by ascending offset. See klog_segments for what may change the files afterwards. */
    Result<std::vector<Segment>> segments() const {
        // The buffer receives the entries, followed by their paths.
        std::vector<klog_segment> buffer;
        std::size_t count = 0;
        for (;;) {
            detail::ErrorPlace err;
            std::size_t needed = 0;
            const klog_status status =
                klog_segments(raw(), buffer.data(), buffer.size() * sizeof(klog_segment), &count, &needed, &err.raw);
            if (status == KLOG_OK) break;
            if (status != KLOG_ERR_BUFFER_TOO_SMALL) return Error(err.raw);
            buffer.resize(needed / sizeof(klog_segment) + 1);
        }
        std::vector<Segment> found;
        found.reserve(count);
        for (const klog_segment &entry : span<const klog_segment>(buffer.data(), count)) {
            found.push_back({entry.base_offset, entry.end_offset, entry.bytes, entry.max_timestamp_ms, entry.path, entry.is_active != 0});
        }
        return found;
    }
    /** Finds the first record at or after a timestamp or KLOG_TIMESTAMP_ constant; offset -1 if there is none. */
    Result<klog_timestamp_offset> offset_for_time(std::int64_t timestamp_ms) const {
        return detail::call_for(klog_init<klog_timestamp_offset>(), [&](klog_timestamp_offset *out, klog_error *err) {
            return klog_offset_for_timestamp(raw(), timestamp_ms, out, err);
        });
    }
    Result<klog_epoch_offset> offset_for_epoch(std::int32_t epoch) const {
        return detail::call_for(klog_init<klog_epoch_offset>(), [&](klog_epoch_offset *out, klog_error *err) {
            return klog_offset_for_epoch(raw(), epoch, out, err);
        });
    }
    /**
     * Records that a leader epoch starts at an offset. As in Kafka, a restart forgets an epoch that has no records, so
     * store the current epoch elsewhere too.
     */
    Result<void> assign_epoch(std::int32_t epoch, std::int64_t start_offset) {
        return detail::call([&](klog_error *err) { return klog_epoch_assign(raw(), epoch, start_offset, err); });
    }
    /**
     * Sets the high watermark and returns the resulting value. Requires KLOG_LOG_MANUAL_HW or
     * KLOG_OPEN_HW_FROM_CHECKPOINT. The value is checkpointed at a close, by Manager::checkpoint() and every 5 seconds
     * by background work, so a crash may restore an earlier one.
     */
    Result<std::int64_t> set_high_watermark(std::int64_t offset) {
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *out, klog_error *err) {
            return klog_high_watermark_set(raw(), offset, out, err);
        });
    }
    /**
     * Like set_high_watermark(), but never lowers it, even if several threads call it at once. An offset beyond the log
     * end offset returns KLOG_ERR_INVALID_ARGUMENT.
     */
    Result<std::int64_t> raise_high_watermark(std::int64_t offset) {
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *out, klog_error *err) {
            return klog_high_watermark_raise(raw(), offset, out, err);
        });
    }
    /**
     * Durably clears the choice that KLOG_LOG_MANUAL_HW or KLOG_OPEN_HW_FROM_CHECKPOINT has stored. The high watermark then
     * follows the log end offset, so all records are committed.
     */
    Result<void> release_high_watermark() {
        return detail::call([&](klog_error *err) { return klog_high_watermark_release(raw(), err); });
    }
    /** Returns the transactions that a read_committed reader of raw batches must skip. from may be KLOG_OFFSET_EARLIEST. */
    Result<std::vector<klog_aborted_txn>> aborted_txns(std::int64_t from, std::int64_t upto) const {
        std::vector<klog_aborted_txn> found;
        for (;;) {
            detail::ErrorPlace err;
            std::size_t needed = 0;
            const klog_status status =
                klog_aborted_txns(raw(), from, upto, found.data(), found.size(), &needed, &err.raw);
            if (status != KLOG_OK && status != KLOG_ERR_BUFFER_TOO_SMALL) return Error(err.raw);
            found.resize(needed);
            if (status == KLOG_OK) return found;
        }
    }
    /** Returns the state of one producer; std::nullopt if the log does not know it, or its id has expired. */
    Result<std::optional<klog_producer_state>> producer(std::int64_t id) const {
        auto state = klog_init<klog_producer_state>();
        detail::ErrorPlace err;
        const klog_status status = klog_producer_get(raw(), id, &state, &err.raw);
        if (status == KLOG_ERR_END) return std::optional<klog_producer_state>();
        if (status != KLOG_OK) return Error(err.raw);
        return std::optional<klog_producer_state>(state);
    }
    Result<std::string> producers() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_producers(raw(), buf, cap, needed, err);
        });
    }

    /** Syncs the records below an offset to disk; -1 is the log end. */
    Result<void> flush(std::int64_t upto = -1) {
        return detail::call([&](klog_error *err) { return klog_flush(raw(), upto, 0, err); });
    }
    /** Starts a new segment and returns its base offset. */
    Result<std::int64_t> roll() {
        return detail::call_for(std::int64_t{-1},
                                [&](std::int64_t *base, klog_error *err) { return klog_roll(raw(), base, err); });
    }
    /**
     * Durably truncates the log. Returns whether anything was removed.
     *
     * An offset inside a batch is refused, as by truncate_exactly(). Only a replica loses that whole batch.
     */
    Result<bool> truncate_to(std::int64_t offset) {
        std::uint32_t truncated = 0;
        auto done = detail::call([&](klog_error *err) { return klog_truncate_to(raw(), offset, &truncated, err); });
        if (!done) return done.error();
        return truncated != 0;
    }
    /**
     * Like truncate_to(), but never removes a record between the log start and the offset. If the batch that contains
     * the offset has one, it changes nothing and returns KLOG_ERR_OFFSET_OUT_OF_RANGE, and Error::offset() is the
     * first offset that would be removed.
     */
    Result<bool> truncate_exactly(std::int64_t offset) {
        std::uint32_t truncated = 0;
        auto done = detail::call([&](klog_error *err) { return klog_truncate_exactly(raw(), offset, &truncated, err); });
        if (!done) return done.error();
        return truncated != 0;
    }
    /**
     * Deletes all records, continues the log at new_offset and sets its start offset (-1: new_offset), all durably. As
     * in Kafka, a restart raises a log end that is still below the start to the start, and a start below new_offset to
     * new_offset.
     */
    Result<void> truncate_fully(std::int64_t new_offset, std::int64_t log_start_offset = -1) {
        return detail::call(
            [&](klog_error *err) { return klog_truncate_fully(raw(), new_offset, log_start_offset, err); });
    }
    /**
     * Advances the log start offset and returns it. To delete all records, pass end_offset(). A negative offset is
     * refused.
     */
    Result<std::int64_t> delete_records(std::int64_t before) {
        return detail::call_for(std::int64_t{-1}, [&](std::int64_t *start, klog_error *err) {
            return klog_delete_records(raw(), before, start, err);
        });
    }
    Result<void> set_config(const Config &overrides) {
        return detail::call([&](klog_error *err) { return klog_log_set_config(raw(), overrides.raw(), err); });
    }
    /** Sets single overrides, deletes the comma-separated `delete_keys`, and keeps the others. */
    Result<void> alter_config(const Config &set, std::string_view delete_keys = {}) {
        return detail::call([&](klog_error *err) {
            return klog_log_alter_config(raw(), set.raw(), delete_keys.data(), delete_keys.size(), err);
        });
    }
    /** The effective configuration with sources, one key a line: see klog_log_describe_config. */
    Result<std::string> describe_config() const {
        return detail::call_for_text([&](char *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
            return klog_log_describe_config(raw(), buf, cap, needed, err);
        });
    }
    Result<void> move_to(std::uint32_t dir, std::chrono::milliseconds timeout = std::chrono::milliseconds(-1),
                         const Cancel *cancel = nullptr) {
        return detail::call([&](klog_error *err) {
            return klog_log_move(raw(), dir, timeout.count(), detail::cancel_of(cancel), err);
        });
    }
    /** Pauses compaction and retention. Each pause needs its own resume, and ends when the log is deleted. */
    Result<void> pause_cleaning() {
        return detail::call([&](klog_error *err) { return klog_clean_pause(raw(), err); });
    }
    Result<void> resume_cleaning() {
        return detail::call([&](klog_error *err) { return klog_clean_resume(raw(), err); });
    }
    /** Waits until the log is compacted up to an offset, or returns KLOG_ERR_TIMED_OUT. */
    Result<void> await_cleaning(std::int64_t offset, std::chrono::milliseconds timeout = std::chrono::milliseconds(-1),
                                const Cancel *cancel = nullptr) const {
        return detail::call([&](klog_error *err) {
            return klog_clean_await(raw(), offset, timeout.count(), detail::cancel_of(cancel), err);
        });
    }
    /** Returns the progress of the running cleaner pass. */
    Result<klog_clean_progress> cleaning() const {
        return detail::call_for(klog_init<klog_clean_progress>(), [&](klog_clean_progress *out, klog_error *err) {
            return klog_clean_get_progress(raw(), out, err);
        });
    }
    /** Deletes the partition with its records. */
    Result<void> delete_log() {
        return detail::call([&](klog_error *err) { return klog_log_delete(raw(), 0, err); });
    }
    /** Closes the handle; the log stays open in its manager. */
    Result<void> close() noexcept { return close_now(); }
};

} // namespace v0
} // namespace klog

#endif /* KLOG_LOG_HPP */
