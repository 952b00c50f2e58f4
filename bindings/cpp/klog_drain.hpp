/* klog_drain.hpp: the loop of Topic::drain. Include klog.hpp instead. */
#ifndef KLOG_DRAIN_HPP
#define KLOG_DRAIN_HPP

#include "klog_workers.hpp"

namespace klog {
inline namespace v0 {
namespace detail {

/** The caller gets the handler's failure, so one of this answer is dropped. */
inline void fail_drained(const Message &job, klog_status status, const char *reason) {
    if (reason == nullptr) reason = "unknown exception";
    static_cast<void>(is_full(status) ? await_space(job, reason) : job.retry(reason));
}

/** Runs the handler, and answers a failure before passing it on. */
template <class Handler>
Result<void> handle_drained(Handler &handler, const Message &job) {
    const HandlingScope scope = job.handling();
    // The handler may move from its argument.
    Message copy = job;
#if defined(__cpp_exceptions)
    try {
#endif
        Result<void> handled = result_of(handler, copy);
        if (!handled) fail_drained(job, handled.status(), handled.error().what());
        return handled;
#if defined(__cpp_exceptions)
    } catch (const std::exception &error) {
        fail_drained(job, status_of_exception(), error.what());
        throw;
    } catch (...) {
        fail_drained(job, status_of_exception(), nullptr);
        throw;
    }
#endif
}

/** Runs jobs until none can start at once, and returns their number. */
template <class Handler>
Result<std::uint64_t> drain_round(const Subscription &jobs, Handler &handler) {
    for (std::uint64_t count = 0;; ++count) {
        const auto received = jobs.receive({std::chrono::milliseconds(0)});
        if (!received) return received.error();
        const std::optional<Message> &job = *received;
        if (!job) return count;
        if (const auto handled = handle_drained(handler, *job); !handled) return handled.error();
        if (const auto acked = job->ack(); !acked && acked.status() != KLOG_ERR_NOT_HELD) return acked.error();
    }
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_DRAIN_HPP */
