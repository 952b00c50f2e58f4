/* klog_workers.hpp: the threads of Topic::work. Include klog.hpp instead. */
#ifndef KLOG_WORKERS_HPP
#define KLOG_WORKERS_HPP

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <exception>
#include <list>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <thread>

#include "klog_message.hpp"
#include "klog_runner.hpp"

namespace klog {
inline namespace v0 {
namespace detail {

/** How one run of a handler has ended. */
struct Outcome {
    klog_status status = KLOG_ERR_NO_MEMORY;
    std::string reason;
};

#if defined(__cpp_exceptions)
/** The status of the first Error in the exception that is being handled, and in those nested in it. */
inline klog_status status_of_exception() {
    for (std::exception_ptr next = std::current_exception(); next;) {
        try {
            std::rethrow_exception(next);
        } catch (const Error &error) {
            return error.status();
        } catch (const std::nested_exception &wrapper) {
            next = wrapper.nested_ptr();
        } catch (...) {
            next = nullptr;
        }
    }
    return KLOG_ERR_BUG;
}
#endif

template <class Handler>
class Workers {
public:
    Workers(const Subscription &jobs, std::string_view topic, Handler &handler, const Cancel *cancel,
            std::chrono::milliseconds time_limit) noexcept
        : jobs_(jobs), topic_(topic), handler_(handler), time_limit_(std::min(time_limit, time_limit_max)) {
        waiting_.cancel = cancel;
    }

    /** The calling thread is one of the workers. */
    Result<void> run(int count) {
        hung_max_ = static_cast<std::size_t>(count) + extra_hung_max;
        std::vector<std::thread> threads;
        guarded([&] {
            for (int i = 1; i < count; ++i) threads.emplace_back([this] { guarded([this] { return work(); }); });
            return work();
        });
        for (std::thread &thread : threads) thread.join();
        return result_;
    }

private:
    static constexpr std::chrono::milliseconds full_store_delay{100};
    /** How long after its time limit a handler counts as hung. */
    static constexpr std::chrono::milliseconds hung_after{1000};
    /** A longer time would overflow the steady clock. */
    static constexpr std::chrono::milliseconds time_limit_max = std::chrono::hours(24 * 365 * 100);
    /** So many more handlers than there are workers may hang. */
    static constexpr std::size_t extra_hung_max = 16;

    /** After the first failure, lets the running jobs finish and then wakes the waiting workers. */
    template <class F>
    void guarded(F &&f) {
        Result<void> done;
#if defined(__cpp_exceptions)
        try {
            done = f();
        } catch (const std::exception &) { // There is no memory or no thread.
            done = Error(KLOG_ERR_NO_MEMORY);
        }
#else
        done = f();
#endif
        if (done || failed_.exchange(true)) return;
        result_ = done;
        const std::unique_lock<std::shared_mutex> idle(running_);
        static_cast<void>(klog_subscription_close(jobs_.raw()));
    }

    Result<void> work() {
        std::unique_ptr<Runner> runner;
        for (;;) {
            auto job = jobs_.receive(waiting_);
            if (!job) return job.status() == KLOG_ERR_CANCELLED ? Result<void>() : job.error();
            const std::shared_lock<std::shared_mutex> busy(running_);
            if (!*job || failed_) return {};
            auto answered = time_limit_.count() > 0 ? run_limited(**job, runner) : answer(**job, handle(**job));
            if (!answered && answered.status() != KLOG_ERR_NOT_HELD) return answered;
        }
    }

    Outcome handle(const Message &job) {
        const bool was_in_handler = is_in_handler;
        is_in_handler = true;
        Outcome outcome = outcome_of(job);
        is_in_handler = was_in_handler;
        return outcome;
    }

    /** Takes a copy, because the handler may move from its argument. */
    Outcome outcome_of(Message job) {
#if defined(__cpp_exceptions)
        try {
#endif
            const Result<void> handled = result_of(handler_, job);
            return {handled.status(), handled ? "" : handled.error().what()};
#if defined(__cpp_exceptions)
        } catch (const std::exception &error) {
            return {status_of_exception(), error.what()};
        } catch (...) {
            return {status_of_exception(), "unknown exception"};
        }
#endif
    }

    Result<void> run_limited(const Message &job, std::unique_ptr<Runner> &runner) {
        if (!runner) runner = std::make_unique<Runner>();
        const auto outcome = std::make_shared<Outcome>();
        if (runner->run([this, job, outcome] { *outcome = handle(job); }, time_limit_ + hung_after)) return answer(job, *outcome);
        const std::lock_guard<std::mutex> lock(hung_mutex_);
        hung_.remove_if([](const std::unique_ptr<Runner> &other) { return other->is_idle(); });
        hung_.push_back(std::move(runner));
        if (hung_.size() < hung_max_) return {};
        const std::string text = "the work ends, because " + std::to_string(hung_.size()) +
                                 " handlers have not returned after their time limit; the last runs the job at offset " +
                                 std::to_string(job.offset()) + " of " + std::string(topic_) + "-" + std::to_string(job.partition());
        // The caller gets the error only once the handlers have returned.
        if (!failed_) static_cast<void>(std::fputs(("klog: " + text + "\n").c_str(), stderr));
        return error_of(KLOG_ERR_TIMED_OUT, 0, text);
    }

    Result<void> answer(const Message &job, const Outcome &outcome) const {
        const klog_status status = outcome.status;
        if (status == KLOG_OK) return job.ack();
        if (status == KLOG_ERR_LOG_FULL || status == KLOG_ERR_NO_SPACE) return job.postpone(full_store_delay);
        if (status == KLOG_ERR_CANCELLED && is_cancelled()) return job.postpone({});
        return job.retry(outcome.reason);
    }

    /** Tests the token with a receive that has no space for a record, and so takes none. */
    bool is_cancelled() const {
        const klog_call call = CallOptions{{}, waiting_.cancel}.raw();
        klog_delivery delivery{};
        char none = 0;
        return klog_subscription_receive_packed(jobs_.raw(), &call, &delivery, 1, &none, 0, nullptr) == KLOG_ERR_CANCELLED;
    }

    const Subscription &jobs_;
    std::string_view topic_;
    Handler &handler_;
    std::chrono::milliseconds time_limit_;
    CallOptions waiting_;
    std::shared_mutex running_;
    std::atomic<bool> failed_{false};
    Result<void> result_;
    std::size_t hung_max_ = 0;
    std::mutex hung_mutex_;
    /** Destroying them waits for their handlers. */
    std::list<std::unique_ptr<Runner>> hung_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_WORKERS_HPP */
