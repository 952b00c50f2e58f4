/* klog_jobs.hpp: the arguments and results of sends for later and of the calls on single jobs. Include klog.hpp instead. */
#ifndef KLOG_JOBS_HPP
#define KLOG_JOBS_HPP

#include <chrono>

#include "klog_message.hpp"
#include "klog_status.hpp"

namespace klog {
inline namespace v0 {

class Topic;
class Tx;

namespace detail {

/** Makes a call whose output is yes or no, such as whether a send of its id was pending. */
template <class F>
Result<bool> ask(const CallOptions &options, F &&f) {
    std::uint32_t answer = 0;
    auto done = call_with(options, [&](const klog_call *with, klog_error *err) { return f(with, &answer, err); });
    if (!done) return done.error();
    return answer != 0;
}

} // namespace detail

/** When the store makes a send. Times follow the wall clock. See klog_when. */
class When {
public:
    /** Once, after a delay. */
    static When after(std::chrono::milliseconds delay) { return When(KLOG_WHEN_AFTER, delay); }
    /** Once, at a time. */
    static When at(std::chrono::system_clock::time_point time) {
        return When(KLOG_WHEN_AT, std::chrono::ceil<std::chrono::milliseconds>(time.time_since_epoch()));
    }
    /** A schedule that sends first after the interval, and then each time that it has passed again. */
    static When every(std::chrono::milliseconds interval) { return When(KLOG_WHEN_EVERY, interval); }
    /** A schedule by an expression such as "30 7 * * MON-FRI", in an IANA time zone. Sunday is 0 or 7. */
    static When cron(std::string expression, std::string zone = "UTC") {
        When when(KLOG_WHEN_CRON, {});
        when.cron_ = std::move(expression);
        when.zone_ = std::move(zone);
        return when;
    }

    /** A copy that makes each firing as Topic::send_unique does. It needs a queue and a key. */
    [[nodiscard]] When unique() const {
        When when = *this;
        when.flags_ = KLOG_WHEN_UNIQUE;
        return when;
    }

    /** The C form, which points into this and id. */
    klog_when raw(const std::string &id) const noexcept {
        auto when = klog_init<klog_when>();
        when.kind = kind_ | flags_;
        when.ms = length_.count();
        when.id = id.empty() ? nullptr : id.c_str();
        when.expression = kind_ == KLOG_WHEN_CRON ? cron_.c_str() : nullptr;
        when.zone = kind_ == KLOG_WHEN_CRON ? zone_.c_str() : nullptr;
        return when;
    }

private:
    friend class Topic;
    friend class Tx;

    /** Makes a call that takes the C form, and whose output tells whether a send of this id was pending. */
    template <class F>
    Result<bool> send(const std::string &id, const CallOptions &options, F &&f) const {
        if (auto valid = detail::check_terminable("an id, a cron expression or a zone", {id, cron_, zone_}); !valid) return valid.error();
        const klog_when rule = raw(id);
        return detail::ask(options, [&](auto... rest) { return f(&rule, rest...); });
    }

    When(std::uint32_t kind, std::chrono::milliseconds length) noexcept : kind_(kind), length_(length) {}

    std::uint32_t kind_;
    std::uint32_t flags_ = 0;
    std::chrono::milliseconds length_;
    std::string cron_, zone_;
};

/** Selects the jobs of a topic that match every field that is set. */
struct JobFilter {
    /** The group whose unfinished and dead jobs are selected. Without one, the scheduled sends are. */
    std::string group = {};
    /** A KLOG_JOBS_ constant. */
    std::uint32_t state = KLOG_JOBS_ANY;
    std::optional<std::string> key = {};
    /** That of one JobInfo. */
    std::string id = {};

    /** The C form, which points into this. */
    klog_job_filter raw() const noexcept {
        auto filter = klog_init<klog_job_filter>();
        filter.state = state;
        filter.group = group.empty() ? nullptr : group.c_str();
        filter.id = id.empty() ? nullptr : id.c_str();
        filter.key = key ? key->data() : nullptr;
        filter.key_len = key ? key->size() : 0;
        return filter;
    }
};

/** Describes one job at one moment. -1 means none. */
struct JobInfo {
    /** "PARTITION:OFFSET", or the id of a scheduled send. */
    std::string id;
    /** "scheduled", "waiting", "running", "delayed" or "dead". */
    std::string state;
    /** The value has only its first 1,024 bytes. */
    std::optional<std::string> key, value;
    std::int64_t attempts = 0;
    /** When it is sent or tried again, or when its time limit ends, since 1970. */
    std::int64_t due_ms = -1;
    /** The process that runs it. */
    std::int64_t holder_pid = -1;
    /** Why its last attempt has failed, and the rule of a schedule. Both may be empty. */
    std::string error, schedule;
};

/** A part of a listing. */
struct JobPage {
    std::vector<JobInfo> jobs;
    /** Where the listing continues; empty at its end. */
    std::string next;
};

namespace detail {

inline std::optional<std::string> from_hex(const std::string &text) {
    if (text == "-") return std::nullopt;
    const auto digit = [](char c) { return c <= '9' ? c - '0' : c - 'a' + 10; };
    std::string data;
    for (std::size_t i = 0; i + 1 < text.size(); i += 2) data += static_cast<char>((digit(text[i]) * 16) + digit(text[i + 1]));
    return data;
}

/** Parses the text of klog_store_list_jobs. */
inline JobPage parse_jobs(std::string_view lines) {
    JobPage page;
    each_line(lines, [&page](const std::vector<std::string> &line) {
        const auto n = [&line](std::size_t i) -> std::int64_t { return std::strtoll(line[i].c_str(), nullptr, 10); };
        if (line[0] == "job") {
            page.jobs.push_back({line[1], line[2], from_hex(line[3]), from_hex(line[4]), n(5), n(6), n(7), line[8], line[9]});
        } else if (line[0] == "next") {
            page.next = line[1];
        }
    });
    return page;
}

inline Result<void> check_terminable(const JobFilter &filter, std::string_view after = {}) {
    return check_terminable("a group, an id or the place in a listing", {filter.group, filter.id, after});
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_JOBS_HPP */
