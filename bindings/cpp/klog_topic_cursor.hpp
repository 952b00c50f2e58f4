/* A cursor over all partitions of a topic. Include klog.hpp instead of this file. */
#ifndef KLOG_TOPIC_CURSOR_HPP
#define KLOG_TOPIC_CURSOR_HPP

#include "klog_data.hpp"

namespace klog {
inline namespace v0 {

/** Options of Manager::topic_cursor. See klog_topic_cursor_options. */
struct TopicCursorOptions {
    /** KLOG_CURSOR_FOLLOW and KLOG_CURSOR_MERGE. */
    std::uint32_t flags = 0;
    /** The consumer group at whose commits the cursor starts; empty for none. */
    std::string group = {};
    /** Without a commit: 0 for the log start offset, KLOG_OFFSET_LATEST for the end, or a time. */
    std::int64_t from_ms = 0;
    /** Nonzero: each partition ends before its first record with at least this timestamp. */
    std::int64_t until_ms = 0;
    std::uint32_t isolation = KLOG_ISOLATION_DECIDED;
    std::uint64_t memory_bytes = 0;
};

/** Reads all partitions of a topic, each in offset order. See klog_topic_cursor_open. */
class TopicCursor : public detail::Handle<klog_topic_cursor, klog_topic_cursor_close> {
public:
    TopicCursor() noexcept = default;
    TopicCursor(klog_topic_cursor raw, int fd) : Handle(raw), fd_(fd), records_(1000U), partitions_(records_.size()) {}

    /**
     * Returns the next records, which are valid until the next call. They are empty at the end of all partitions, or if none
     * arrived in time. Only a cursor that follows waits, by default without a limit.
     */
    Result<Records> next(std::chrono::milliseconds timeout = std::chrono::milliseconds(-1), const Cancel *cancel = nullptr) {
        detail::ErrorPlace err;
        std::size_t count = 0;
        const klog_status status = klog_topic_cursor_next(raw(), records_.data(), partitions_.data(), records_.size(), &count,
                                                          timeout.count(), detail::cancel_of(cancel), &err.raw);
        if (detail::is_nothing(status)) return Records();
        if (status != KLOG_OK) return Error(err.raw);
        return Records(records_.data(), count);
    }
    /** The partition of the record at this index in the last result of next(). */
    std::int32_t partition(std::size_t index) const noexcept { return partitions_[index]; }
    /** Commits for the cursor's group the positions after all records that next() has returned. */
    Result<void> commit(std::uint32_t durability = KLOG_DURABILITY_PAGE_CACHE) {
        return detail::call([&](klog_error *err) { return klog_topic_cursor_commit(raw(), durability, err); });
    }
    /** For a cursor that follows, a descriptor for epoll. Do not read or close it. */
    int fd() const noexcept { return fd_; }
    Result<void> close() noexcept { return close_now(); }

private:
    int fd_ = -1;
    std::vector<klog_record> records_;
    std::vector<std::int32_t> partitions_;
};

}  // namespace v0
}  // namespace klog

#endif
