/* klog_data.hpp: append and read options, cursors, views, the codec and cancellation. Include klog.hpp instead. */
#ifndef KLOG_DATA_HPP
#define KLOG_DATA_HPP

#include <chrono>

#include "klog_base.hpp"

namespace klog {
inline namespace v0 {

/** A token that cancels calls from another thread. */
class Cancel : public detail::Handle<klog_cancel, klog_cancel_close> {
public:
    using Handle::Handle;

    static Result<Cancel> create() {
        klog_cancel cancel{};
        auto made = detail::call([&](klog_error *err) { return klog_cancel_create(&cancel, err); });
        if (!made) return made.error();
        return Cancel(cancel);
    }
    /** Cancels the calls that use this token. Async-signal-safe. */
    void fire() const noexcept { static_cast<void>(klog_cancel_fire(raw())); }
};

namespace detail {

/** Whether a read found nothing, which is no error here. */
inline bool is_nothing(klog_status status) noexcept { return status == KLOG_ERR_END || status == KLOG_ERR_TIMED_OUT; }

inline klog_cancel cancel_of(const Cancel *cancel) noexcept { return cancel != nullptr ? cancel->raw() : klog_cancel{0}; }

} // namespace detail

/** Append options. See klog_append_options. */
struct AppendOptions {
    std::uint32_t flags = 0;
    /**
     * KLOG_ORIGIN_RAFT_LEADER is fenced like a client, unless KLOG_APPEND_ANY_EPOCH is set. Its batches must all carry
     * leader_epoch, which defaults to the log's latest, or 0 if it has none. As in Kafka, KLOG_ORIGIN_REPLICATION is
     * not fenced: a batch with an older epoch removes the later epochs.
     */
    std::uint32_t origin = KLOG_ORIGIN_CLIENT;
    std::int32_t compression = KLOG_COMPRESSION_CONFIG;
    std::int32_t compression_level = 0;
    std::uint32_t durability = KLOG_DURABILITY_PAGE_CACHE;
    /** If set, implies KLOG_APPEND_HAS_EPOCH. */
    std::optional<std::int32_t> leader_epoch = std::nullopt;
    /** If set, implies KLOG_APPEND_IF_LOG_END. */
    std::optional<std::int64_t> expected_log_end = std::nullopt;
    /** If set, implies KLOG_APPEND_HAS_PRODUCER, and the next two fields are used. */
    std::optional<std::int64_t> producer_id = std::nullopt;
    std::int32_t producer_epoch = 0;
    std::int32_t base_sequence = 0;
    /** Receives the per-record errors of a rejected append, up to its size. */
    span<klog_record_error> record_errors = {};

    klog_append_options raw() const noexcept {
        auto raw = klog_init<klog_append_options>();
        raw.flags = flags | (leader_epoch ? KLOG_APPEND_HAS_EPOCH : 0U) | (expected_log_end ? KLOG_APPEND_IF_LOG_END : 0U) |
                    (producer_id ? KLOG_APPEND_HAS_PRODUCER : 0U);
        raw.origin = origin;
        raw.compression = compression;
        raw.compression_level = compression_level;
        raw.durability = durability;
        raw.leader_epoch = leader_epoch.value_or(0);
        raw.expected_log_end = expected_log_end.value_or(0);
        raw.producer_id = producer_id.value_or(0);
        raw.producer_epoch = producer_epoch;
        raw.base_sequence = base_sequence;
        raw.record_errors = record_errors.data();
        raw.record_errors_cap = record_errors.size();
        return raw;
    }
};

/** Read options. See klog_read_options. */
struct ReadOptions {
    std::uint32_t flags = 0;
    std::uint32_t isolation = KLOG_ISOLATION_DECIDED;
    /**
     * 0 selects the default, also with KLOG_READ_NO_MIN_ONE. It does not mean "no bytes", so a broker that has spent its
     * budget must skip the read. Only KLOG_READ_SLICE takes 0 literally.
     */
    std::uint64_t max_bytes = 0;
    /** Maximum records per cursor call. Default: 1,000. */
    std::uint32_t max_records = 0;
    /** Time to wait for min_bytes; -1 waits indefinitely. */
    std::chrono::milliseconds timeout = std::chrono::milliseconds(0);
    std::uint64_t min_bytes = 0;
    /** Cancels a wait with KLOG_ERR_CANCELLED. A cursor uses it for all its reads. */
    const Cancel *cancel = nullptr;
    /** The reader's current leader epoch, used with KLOG_READ_HAS_EPOCH. */
    std::int32_t leader_epoch = 0;

    klog_read_options raw() const noexcept {
        auto raw = klog_init<klog_read_options>();
        raw.flags = flags;
        raw.isolation = isolation;
        raw.max_bytes = max_bytes;
        raw.max_records = max_records;
        raw.timeout_ms = timeout.count();
        raw.min_bytes = min_bytes;
        raw.cancel = detail::cancel_of(cancel);
        raw.leader_epoch = leader_epoch;
        return raw;
    }
};

/** Reads the records of a log in order. */
class Cursor : public detail::Handle<klog_cursor, klog_cursor_close> {
public:
    Cursor() noexcept = default;
    explicit Cursor(klog_cursor raw, std::uint32_t max_records = 0)
        : Handle(raw), records_(max_records != 0 ? max_records : 1000U) {}

    /**
     * Returns the next records; empty at the log end or after a timeout. They are valid until the next call or the
     * Cursor's destruction, so keep the Cursor in a variable. After a truncation, see Error::is_log_truncation().
     */
    Result<Records> next() {
        forget();
        detail::ErrorPlace err;
        const klog_status status = klog_cursor_next(raw(), records_.data(), records_.size(), &result_, &err.raw);
        if (detail::is_nothing(status)) return Records();
        if (status != KLOG_OK) return Error(err.raw);
        return Records(records_.data(), result_.records);
    }
    /** Writes the next records as a packed buffer of result().bytes bytes; 0 at the log end. */
    Result<std::size_t> next_packed(span<std::byte> buffer) {
        forget();
        detail::ErrorPlace err;
        const klog_status status = klog_cursor_next_packed(raw(), buffer.data(), buffer.size(), &result_, &err.raw);
        if (detail::is_nothing(status)) return std::size_t{0};
        if (status != KLOG_OK) return Error(err.raw);
        return static_cast<std::size_t>(result_.bytes);
    }
    Result<void> seek(std::int64_t offset) {
        forget();
        return detail::call([&](klog_error *err) { return klog_cursor_seek(raw(), offset, err); });
    }
    /** Moves to the first of the last count records, or to the log start offset if there are fewer. See klog_cursor_seek_tail. */
    Result<void> seek_tail(std::uint64_t count) {
        forget();
        return detail::call([&](klog_error *err) { return klog_cursor_seek_tail(raw(), count, err); });
    }
    /** Returns the record at an offset or KLOG_OFFSET_LAST, valid until the next call; std::nullopt if there is none. */
    Result<std::optional<RecordRef>> get(std::int64_t offset) {
        forget();
        detail::ErrorPlace err;
        const klog_status status = klog_cursor_get(raw(), offset, records_.data(), &err.raw);
        if (status == KLOG_ERR_END) return std::optional<RecordRef>();
        if (status != KLOG_OK) return Error(err.raw);
        return std::optional<RecordRef>(records_.front());
    }
    /**
     * The offset at which the next read continues: after all records that next() returned. After processing only some
     * of them, commit the last processed offset plus one instead.
     */
    Result<std::int64_t> position() const {
        return detail::call_for(std::int64_t{-1},
                                [&](std::int64_t *out, klog_error *err) { return klog_cursor_position(raw(), out, err); });
    }
    /** How many offsets Log::resume skipped because retention had deleted the group's position. */
    Result<std::uint64_t> skipped() const {
        return detail::call_for(std::uint64_t{0},
                                [&](std::uint64_t *out, klog_error *err) { return klog_cursor_skipped(raw(), out, err); });
    }
    /** The result of the last read: the next offset and the log's offsets. */
    const klog_read_result &result() const noexcept { return result_; }
    Result<void> close() noexcept { return close_now(); }

private:
    void forget() noexcept {
#if defined(KLOG_DEBUG)
        if (!records_.empty()) std::memset(static_cast<void *>(records_.data()), 0xdb, records_.size() * sizeof(klog_record));
#endif
    }

    std::vector<klog_record> records_;
    klog_read_result result_ = klog_init<klog_read_result>();
};

/** Zero-copy access to stored batches. */
class View : public detail::Handle<klog_view, klog_view_close> {
public:
    View() noexcept = default;
    View(klog_view raw, const klog_view_info &info) noexcept : Handle(raw), info_(info) {}

    /** The batches, valid until the View is destroyed. */
    bytes_view data() const noexcept {
        return bytes_view(static_cast<const std::byte *>(info_.data), static_cast<std::size_t>(info_.len));
    }
    bool empty() const noexcept { return info_.len == 0; }
    /** The segment file, for sendfile from position(); -1 if the View is empty. The View owns it. */
    int fd() const noexcept { return info_.fd; }
    std::uint64_t position() const noexcept { return info_.position; }
    std::int64_t first_offset() const noexcept { return info_.first_offset; }
    std::int64_t next_offset() const noexcept { return info_.next_offset; }
    const klog_view_info &info() const noexcept { return info_; }
    Result<void> close() noexcept { return close_now(); }

private:
    klog_view_info info_ = klog_init<klog_view_info>();
};

/** Decodes record batches incrementally. */
class Decoder {
public:
    /** The batches must outlive the Decoder. flags: KLOG_READ_CONTROL. */
    explicit Decoder(bytes_view batches, std::uint32_t flags = 0) noexcept : left_(batches), flags_(flags) {}

    /** Returns the next records, valid until the next call. Empty when no complete batch is left. */
    Result<Records> next() {
        for (;;) {
            auto result = klog_init<klog_read_result>();
            detail::ErrorPlace err;
            const klog_status status = klog_decode(left_.data(), left_.size(), flags_, records_.data(), records_.size(),
                                                   memory_.data(), memory_.size(), &result, &err.raw);
            if (status == KLOG_ERR_END) return Records();
            if (status == KLOG_ERR_BUFFER_TOO_SMALL) {
                if (records_.size() < result.records) records_.resize(result.records);
                if (memory_.size() < result.bytes_needed) memory_.resize(static_cast<std::size_t>(result.bytes_needed));
                continue;
            }
            if (status != KLOG_OK) return Error(err.raw);
            left_ = left_.subspan(static_cast<std::size_t>(result.bytes));
            if (result.records > 0) return Records(records_.data(), result.records);
        }
    }
    /** Writes the next batches as a packed buffer and returns its size; 0 when no complete batch is left. */
    Result<std::size_t> next_packed(span<std::byte> buffer) {
        auto result = klog_init<klog_read_result>();
        detail::ErrorPlace err;
        const klog_status status = klog_decode_packed(left_.data(), left_.size(), flags_, buffer.data(), buffer.size(),
                                                      &result, &err.raw);
        if (status == KLOG_ERR_END) return std::size_t{0};
        if (status != KLOG_OK) return Error(err.raw);
        left_ = left_.subspan(static_cast<std::size_t>(result.bytes));
        std::uint64_t packed = 0;
        std::memcpy(&packed, buffer.data() + 24, sizeof packed);
        return static_cast<std::size_t>(packed);
    }
    /** The input not yet decoded. */
    bytes_view left() const noexcept { return left_; }

private:
    bytes_view left_;
    std::uint32_t flags_;
    std::vector<klog_record> records_;
    std::vector<std::byte> memory_;
};

/** Encodes records as one batch that starts at base_offset. */
inline Result<std::vector<std::byte>> encode(const Batch &records, std::int64_t base_offset = 0,
                                             const AppendOptions &options = {}) {
    const klog_append_options opts = options.raw();
    const bytes_view packed = records.packed();
    return detail::call_for_bytes([&](std::byte *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
        return klog_encode_packed(packed.data(), packed.size(), &opts, base_offset, buf, cap, needed, err);
    });
}
inline Result<std::vector<std::byte>> encode(span<const klog_record> records, std::int64_t base_offset = 0,
                                             const AppendOptions &options = {}) {
    const klog_append_options opts = options.raw();
    return detail::call_for_bytes([&](std::byte *buf, std::size_t cap, std::size_t *needed, klog_error *err) {
        return klog_encode(records.data(), records.size(), &opts, base_offset, buf, cap, needed, err);
    });
}

} // namespace v0
} // namespace klog

#endif /* KLOG_DATA_HPP */
