/* klog_workers.hpp: the threads of Topic::work. Include klog.hpp instead. */
#ifndef KLOG_WORKERS_HPP
#define KLOG_WORKERS_HPP

#include <atomic>
#include <mutex>
#include <shared_mutex>
#include <thread>

#include "klog_message.hpp"

namespace klog {
inline namespace v0 {
namespace detail {

template <class Handler>
class Workers {
public:
    Workers(const Subscription &jobs, Handler &handler, const Cancel *cancel) noexcept : jobs_(jobs), handler_(handler) {
        waiting_.cancel = cancel;
    }

    /** The calling thread is one of the workers. */
    Result<void> run(int count) {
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
        for (;;) {
            auto job = jobs_.receive(waiting_);
            if (!job) return job.status() == KLOG_ERR_CANCELLED ? Result<void>() : job.error();
            const std::shared_lock<std::shared_mutex> busy(running_);
            if (!*job || failed_) return {};
            auto answered = handle(**job);
            if (!answered && answered.status() != KLOG_ERR_NOT_HELD) return answered;
        }
    }

    Result<void> handle(Message &job) {
        Message own = job; // The handler may move from its argument.
#if defined(__cpp_exceptions)
        try {
            return answer(job, result_of(handler_, own));
        } catch (const Error &error) {
            return answer(job, error);
        } catch (const std::exception &error) {
            return job.retry(error.what());
        } catch (...) {
            return job.retry("unknown exception");
        }
#else
        return answer(job, result_of(handler_, own));
#endif
    }

    Result<void> answer(const Message &job, const Result<void> &handled) const {
        const klog_status status = handled.status();
        if (status == KLOG_OK) return job.ack();
        if (status == KLOG_ERR_LOG_FULL || status == KLOG_ERR_NO_SPACE) return job.postpone(full_store_delay);
        if (status == KLOG_ERR_CANCELLED && is_cancelled()) return job.postpone({});
        return job.retry(handled.error().what());
    }

    /** Tests the token with a receive that has no space for a record, and so takes none. */
    bool is_cancelled() const {
        const klog_call call = CallOptions{{}, waiting_.cancel}.raw();
        klog_delivery delivery{};
        char none = 0;
        return klog_subscription_receive_packed(jobs_.raw(), &call, &delivery, 1, &none, 0, nullptr) == KLOG_ERR_CANCELLED;
    }

    const Subscription &jobs_;
    Handler &handler_;
    CallOptions waiting_;
    std::shared_mutex running_;
    std::atomic<bool> failed_{false};
    Result<void> result_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_WORKERS_HPP */
