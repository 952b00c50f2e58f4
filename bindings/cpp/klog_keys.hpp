/* klog_keys.hpp: the arguments and results of scans and of reads of one key. Include klog.hpp instead. */
#ifndef KLOG_KEYS_HPP
#define KLOG_KEYS_HPP

#include <algorithm>
#include <limits>

#include "klog_message.hpp"

namespace klog {
inline namespace v0 {

/** As the limit of a scan or of a read of one key, selects all records. */
inline constexpr std::size_t no_limit = std::numeric_limits<std::size_t>::max();

/** As the offset before which a reverse read of one key starts, selects its latest record. */
inline constexpr std::int64_t max_offset = std::numeric_limits<std::int64_t>::max();

/** Selects the keys that match every field that is set. Keys compare as unsigned bytes. */
struct KeyRange {
    /** What the keys start with. */
    std::string prefix = {};
    /** The lowest key. */
    std::optional<std::string> start = {};
    /** The key before which the range ends. */
    std::optional<std::string> end = {};
    /** The key after which the range starts: the last one of the previous scan. A reverse scan continues below it. */
    std::optional<std::string> after = {};

    /** The C form, which points into this. */
    klog_key_range raw() const noexcept {
        auto range = klog_init<klog_key_range>();
        range.prefix = prefix.data();
        range.prefix_len = prefix.size();
        range.start = start ? start->data() : nullptr;
        range.start_len = start ? start->size() : 0;
        range.end = end ? end->data() : nullptr;
        range.end_len = end ? end->size() : 0;
        range.after = after ? after->data() : nullptr;
        range.after_len = after ? after->size() : 0;
        return range;
    }
};

namespace detail {

/** Joins pages until they have limit records or end. f takes the last record so far, or null, and the rest of a C call. */
template <class F>
Result<std::vector<Message>> collect_pages(klog_store store, std::size_t limit, const CallOptions &options, F &&f) {
    constexpr std::size_t page_records = 256;
    std::vector<klog_message> page(std::min(limit, page_records));
    std::vector<Message> all;
    for (;;) {
        const std::size_t max = std::min(limit - all.size(), page.size());
        std::size_t count = 0;
        auto read = call_with(options, [&](const klog_call *with, klog_error *err) {
            return f(all.empty() ? nullptr : &all.back(), with, page.data(), max, &count, err);
        });
        if (!read) return read.error();
        for (std::size_t i = 0; i < count; ++i) all.emplace_back(store, page[i]);
        if (count < max || all.size() == limit) return all;
    }
}

inline CallOptions reversed(CallOptions options) noexcept {
    options.flags |= KLOG_CALL_REVERSE;
    return options;
}

/** The offset at which a read of one key continues after the last record so far, which may be null. */
inline std::int64_t resume_at(std::int64_t start, const Message *last, const CallOptions &options) noexcept {
    if (last == nullptr) return start;
    return (options.flags & KLOG_CALL_REVERSE) != 0 ? last->offset() : last->offset() + 1;
}

/** Makes a call that writes positions, again until they fit. */
template <class F>
Result<std::vector<klog_position>> call_for_positions(F &&f) {
    std::size_t count = 64;
    std::vector<klog_position> positions;
    for (;;) {
        positions.resize(count);
        auto done = call([&](klog_error *err) { return f(positions.data(), positions.size(), &count, err); });
        if (done.status() == KLOG_ERR_BUFFER_TOO_SMALL) continue;
        if (!done) return done.error();
        positions.resize(count);
        return positions;
    }
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_KEYS_HPP */
