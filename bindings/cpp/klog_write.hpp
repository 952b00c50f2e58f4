/* klog_write.hpp: atomic writes. Include klog.hpp instead. */
#ifndef KLOG_WRITE_HPP
#define KLOG_WRITE_HPP

#include "klog_table.hpp"

namespace klog {
inline namespace v0 {

/** Appends, commits and conditions that write() applies together. Not thread-safe. See klog_write_batch_open. */
class WriteBatch : public detail::Handle<klog_write_batch, klog_write_batch_close> {
public:
    using Handle::Handle;

    Result<void> append(Log &log, const Batch &batch) {
        return detail::call([&](klog_error *err) {
            return klog_write_batch_append_packed(raw(), log.raw(), batch.packed().data(), batch.packed().size(), err);
        });
    }
    Result<void> append(Log &log, span<const klog_record> records) {
        return detail::call(
            [&](klog_error *err) { return klog_write_batch_append(raw(), log.raw(), records.data(), records.size(), err); });
    }
    Result<void> commit_offset(Log &log, std::string_view group, std::int64_t next) {
        return detail::call([&](klog_error *err) {
            return klog_write_batch_commit_offset(raw(), log.raw(), group.data(), group.size(), next, err);
        });
    }
    Result<void> expect_end(Log &log, std::int64_t offset) {
        return detail::call([&](klog_error *err) { return klog_write_batch_expect_end(raw(), log.raw(), offset, err); });
    }
    /** Adds the condition of Table::append_if. */
    Result<void> expect_key(const Table &table, Log &log, std::string_view key, std::int64_t expected_offset) {
        return detail::call([&](klog_error *err) {
            return klog_write_batch_expect_key(raw(), table.raw(), log.raw(), key.data(), key.size(), expected_offset, err);
        });
    }
    /** Applies all items or none, durably. The batch keeps them until clear(). See klog_write. */
    Result<void> write() {
        return detail::call([&](klog_error *err) { return klog_write(raw(), &failed_item_, err); });
    }
    /** The item that made the last write fail, or -1. */
    std::int64_t failed_item() const noexcept { return failed_item_; }
    /** The offsets that the last write has assigned to an append. */
    Result<klog_append_result> result(std::size_t item) const {
        return detail::call_for(klog_init<klog_append_result>(), [&](klog_append_result *out, klog_error *err) {
            return klog_write_batch_result(raw(), item, out, err);
        });
    }
    Result<void> clear() {
        return detail::call([&](klog_error *err) { return klog_write_batch_clear(raw(), err); });
    }

private:
    std::int64_t failed_item_ = -1;
};

} // namespace v0
} // namespace klog

#endif /* KLOG_WRITE_HPP */
