/* klog_running_job.hpp: the job whose handler a thread of Topic::work is running. Include klog.hpp instead. */
#ifndef KLOG_RUNNING_JOB_HPP
#define KLOG_RUNNING_JOB_HPP

#include <atomic>
#include <chrono>
#include <cstdint>
#include <optional>

#include "klog_data.hpp"

namespace klog {
inline namespace v0 {
namespace detail {

/** How often the jobs that have run for this long are checked. */
inline constexpr std::chrono::milliseconds job_check_interval{500};

/** Whether an operator has retried or discarded a job. Empty if the owner does not answer. */
inline std::optional<bool> is_revoked(klog_store store, const klog_delivery &delivery) noexcept {
    const klog_call call{job_check_interval.count(), {}, 0, 0};
    std::uint32_t revoked = 0;
    if (klog_store_is_revoked(store, &delivery, &call, &revoked, nullptr) != KLOG_OK) return std::nullopt;
    return revoked != 0;
}

/** Whether the attempt of a job that has run for its time limit is over. Empty if the owner does not answer. */
inline std::optional<bool> has_ended(klog_store store, const klog_delivery &delivery) noexcept {
    const klog_call call{job_check_interval.count(), {}, KLOG_CALL_IN_HANDLER, 0};
    std::uint32_t ended = 0;
    const klog_status status = klog_store_is_revoked(store, &delivery, &call, &ended, nullptr);
    if (status == KLOG_ERR_TIMED_OUT) return std::nullopt;
    return status != KLOG_OK || ended != 0;
}

struct RunningJob {
    klog_store store{};
    klog_delivery delivery{};
    /** The token that stops the work. */
    klog_cancel stop{};
    /** The handler's running changes of jobs, and those that have revoked this one. Its worker is not replaced for those. */
    std::atomic<int> own_changes{0};

    /** Tests the token with a call that reaches no owner, because its delivery is empty. */
    bool is_stopping() const noexcept {
        const klog_call call{0, stop, 0, 0};
        const klog_delivery none{};
        return klog_store_is_revoked(store, &none, &call, nullptr, nullptr) == KLOG_ERR_CANCELLED;
    }
};

/** Null unless this thread is running a handler. */
inline thread_local RunningJob *running_job = nullptr;

/** The record whose output this thread's writes are. Null outside a HandlingScope. */
inline thread_local const klog_delivery *handled_delivery = nullptr;

/** Runs a retry or a discard, and returns its status. */
template <class Change>
klog_status sparing_own_job(Change &&change) {
    RunningJob *const running = running_job;
    if (running == nullptr) return change();
    ++running->own_changes;
    const klog_status status = change();
    if (!is_revoked(running->store, running->delivery).value_or(true)) --running->own_changes;
    return status;
}

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_RUNNING_JOB_HPP */
