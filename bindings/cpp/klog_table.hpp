/* klog_table.hpp: the latest record of each key. Include klog.hpp instead. */
#ifndef KLOG_TABLE_HPP
#define KLOG_TABLE_HPP

#include <memory>

#include "klog_log.hpp"

namespace klog {
inline namespace v0 {

/** Options of Manager::table. See klog_table_options. */
struct TableOptions {
    std::uint64_t max_bytes = 0;
    const Cancel *cancel = nullptr;
};

/** A record of a table. It owns its bytes, which its copies share. */
class TableRecord : public RecordRef {
public:
    std::int32_t partition() const noexcept { return storage_->result.partition; }

private:
    friend class Table;
    friend class TableCursor;

    struct Storage {
        klog_record record{};
        klog_table_result result = klog_init<klog_table_result>();
        std::vector<std::byte> bytes = std::vector<std::byte>(1024);
    };

    explicit TableRecord(std::shared_ptr<Storage> storage) noexcept
        : RecordRef(storage->record), storage_(std::move(storage)) {}

    /** Repeats a call until the record fits. */
    template <class F>
    static Result<std::optional<TableRecord>> read(F &&f) {
        auto into = std::make_shared<Storage>();
        for (;;) {
            detail::ErrorPlace err;
            const klog_status status = f(into->bytes.data(), into->bytes.size(), &into->record, &into->result, &err.raw);
            if (status == KLOG_OK) return std::optional<TableRecord>(TableRecord(std::move(into)));
            if (status == KLOG_ERR_END) return std::optional<TableRecord>();
            if (status != KLOG_ERR_BUFFER_TOO_SMALL) return Error(err.raw);
            into->bytes.resize(static_cast<std::size_t>(into->result.bytes_needed));
        }
    }

    std::shared_ptr<Storage> storage_;
};

/** Returns one record for each key of a table. Not thread-safe. See klog_table_cursor_open. */
class TableCursor : public detail::Handle<klog_table_cursor, klog_table_cursor_close> {
public:
    using Handle::Handle;

    /** Returns std::nullopt after the last record. */
    Result<std::optional<TableRecord>> next() {
        return TableRecord::read([&](auto... output) { return klog_table_cursor_next(raw(), output...); });
    }
};

/** The latest record of each key in a log or a topic. Thread-safe. Pass a binary key as klog::text(bytes). */
class Table : public detail::Handle<klog_table, klog_table_close> {
public:
    using Handle::Handle;

    /** Returns std::nullopt if the key is absent. */
    Result<std::optional<TableRecord>> get(std::string_view key) const {
        return TableRecord::read([&](auto... output) { return klog_table_get(raw(), key.data(), key.size(), output...); });
    }
    Result<std::uint64_t> count() const {
        return detail::call_for(std::uint64_t{0},
                                [&](std::uint64_t *out, klog_error *err) { return klog_table_count(raw(), out, err); });
    }
    Result<TableCursor> cursor() const {
        klog_table_cursor cursor{};
        auto opened = detail::call([&](klog_error *err) { return klog_table_cursor_open(raw(), &cursor, err); });
        if (!opened) return opened.error();
        return TableCursor(cursor);
    }
    /** Appends to log if the key is at expected_offset, or absent for KLOG_KEY_ABSENT; otherwise KLOG_ERR_KEY_MISMATCH. */
    Result<klog_append_result> append_if(Log &log, std::string_view key, std::int64_t expected_offset, const Batch &batch,
                                         const AppendOptions &options = {}) const {
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_table_append_if_packed(raw(), log.raw(), key.data(), key.size(), expected_offset,
                                               batch.packed().data(), batch.packed().size(), &opts, out, err);
        });
    }
    Result<klog_append_result> append_if(Log &log, std::string_view key, std::int64_t expected_offset,
                                         span<const klog_record> records, const AppendOptions &options = {}) const {
        const klog_append_options opts = options.raw();
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_table_append_if(raw(), log.raw(), key.data(), key.size(), expected_offset, records.data(),
                                        records.size(), &opts, out, err);
        });
    }
};

} // namespace v0
} // namespace klog

#endif /* KLOG_TABLE_HPP */
