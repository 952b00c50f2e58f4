/* klog_status.hpp: the results of Store::status and Store::detailed_status. Include klog.hpp instead. */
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

/** Describes a group in a DetailedStatus. */
struct DetailedGroupStatus : GroupStatus {
    /** How long the oldest waiting job has been due, or 0. */
    std::int64_t oldest_due_ms = 0;
    /** These count from the start of the present owner, and are 0 in a read-only store. */
    std::int64_t finished_jobs = 0, failed_attempts = 0, dead_letters = 0;
};

/** Describes a topic in a DetailedStatus. */
struct DetailedTopicStatus : TopicStatus {
    std::map<std::string, DetailedGroupStatus> groups;
};

/** A StoreStatus with the figures for monitoring. Later releases may add members to it and its parts. */
struct DetailedStatus : StoreStatus {
    /** How full the store is, from 0 to 1, or -1 if unknown. At 1 its limit or its disk refuses sends. */
    double full_ratio = -1;
    std::map<std::string, DetailedTopicStatus> topics;
};

namespace detail {

/** Also fills the maps of the base classes, so that a conversion to one is complete. */
inline void add_status_line(DetailedStatus &status, const std::vector<std::string> &line) {
    // A field that is missing must not be read beyond the line.
    const auto n = [&line](std::size_t i) -> std::int64_t { return i < line.size() ? std::strtoll(line[i].c_str(), nullptr, 10) : 0; };
    if (line[0] == "store") {
        status.bytes = n(1);
        status.max_bytes = n(2);
        status.owner_pid = n(3);
        if (line.size() > 4 && n(4) >= 0) status.full_ratio = static_cast<double>(n(4)) / 1000;
    } else if (line[0] == "topic") {
        const TopicStatus topic{line[2], n(3), n(4), n(5), n(6), n(7), line[8], {}};
        status.StoreStatus::topics[line[1]] = topic;
        status.topics[line[1]] = {topic, {}};
    } else if (line[0] == "group") {
        const GroupStatus group{n(3), n(4), n(5), n(6), n(7), n(8), n(9), line[10]};
        status.StoreStatus::topics[line[1]].groups[line[2]] = group;
        status.topics[line[1]].TopicStatus::groups[line[2]] = group;
        status.topics[line[1]].groups[line[2]] = {group, n(11), n(12), n(13), n(14)};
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
inline DetailedStatus parse_detailed_status(std::string_view lines) {
    DetailedStatus status;
    each_line(lines, [&status](const std::vector<std::string> &line) { add_status_line(status, line); });
    return status;
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_STATUS_HPP */
