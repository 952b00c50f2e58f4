/* klog_status.hpp: the result of Store::status. Include klog.hpp instead. */
#ifndef KLOG_STATUS_HPP
#define KLOG_STATUS_HPP

#include <cstdlib>
#include <map>

#include "klog_base.hpp"

namespace klog {
inline namespace v0 {

/** Describes a group of a topic. */
struct GroupStatus {
    /** The open subscriptions, and the records from the first unfinished one to the end of the topic. */
    std::int64_t members = 0, lag = 0;
    /** The records that wait for a worker, are held by one, wait for a retry, and are dead letters. */
    std::int64_t waiting = 0, running = 0, delayed = 0, dead = 0;
    /** The age of the oldest unfinished record. */
    std::int64_t oldest_age_ms = -1;
    /** What keeps the group from continuing, or empty. */
    std::string blocker;
};

/** Describes a topic. */
struct TopicStatus {
    /** "queue", "ring", "history" or "table"; empty if no program has declared one. */
    std::string kind;
    std::int64_t partitions = 0, bytes = 0, records = 0, max_bytes = -1, max_age_ms = -1;
    /** Why the topic's calls fail, or empty. */
    std::string error;
    std::map<std::string, GroupStatus> groups;
};

/** Describes a store. In it and its parts, -1 means none. */
struct StoreStatus {
    std::int64_t bytes = 0, max_bytes = -1;
    /** The process that executes the operations of all others. */
    std::int64_t owner_pid = -1;
    std::map<std::string, TopicStatus> topics;
};

namespace detail {

inline void add_status_line(StoreStatus &status, const std::vector<std::string> &line) {
    const auto n = [&line](std::size_t i) -> std::int64_t { return std::strtoll(line[i].c_str(), nullptr, 10); };
    if (line[0] == "store") {
        status.bytes = n(1);
        status.max_bytes = n(2);
        status.owner_pid = n(3);
    } else if (line[0] == "topic") {
        status.topics[line[1]] = {line[2], n(3), n(4), n(5), n(6), n(7), line[8], {}};
    } else if (line[0] == "group") {
        status.topics[line[1]].groups[line[2]] = {n(3), n(4), n(5), n(6), n(7), n(8), n(9), line[10]};
    }
}

/** Passes the fields of each line of a store's text to visit. */
template <class F>
void each_line(std::string_view lines, F &&visit) {
    std::vector<std::string> line(1);
    bool escaped = false;
    for (const char c : lines) {
        if (std::exchange(escaped, false)) {
            line.back() += c == 't' ? '\t' : c == 'n' ? '\n' : c;
        } else if (c == '\\') {
            escaped = true;
        } else if (c == '\t') {
            line.emplace_back();
        } else if (c == '\n') {
            visit(line);
            line.assign(1, std::string());
        } else {
            line.back() += c;
        }
    }
}

/** Parses the text of klog_store_status. */
inline StoreStatus parse_status(std::string_view lines) {
    StoreStatus status;
    each_line(lines, [&status](const std::vector<std::string> &line) { add_status_line(status, line); });
    return status;
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_STATUS_HPP */
