/* klog_workers.hpp: the threads of Topic::work. Include klog.hpp instead. */
#ifndef KLOG_WORKERS_HPP
#define KLOG_WORKERS_HPP

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <exception>
#include <list>
#include <mutex>
#include <thread>

#include "klog_message.hpp"
#include "klog_running_job.hpp"
#include "klog_warnings.hpp"

namespace klog {
inline namespace v0 {
namespace detail {

inline bool is_full(klog_status status) noexcept { return status == KLOG_ERR_LOG_FULL || status == KLOG_ERR_NO_SPACE; }

/** Postpones a job whose handler has failed for lack of space. The store chooses the delay. */
inline Result<void> await_space(const Message &job, std::string_view reason) {
    return job.nack(KLOG_NACK_POSTPONE, -1, reason.empty() ? "the store is full" : reason);
}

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

/** Runs code that allocates or starts a thread. */
template <class F>
Result<void> guarded(F &&f) {
#if defined(__cpp_exceptions)
    try {
        return f();
    } catch (const std::exception &) { // There is no memory or no thread.
        return Error(KLOG_ERR_NO_MEMORY);
    }
#else
    return f();
#endif
}

/** What one work logs, and where. */
struct WorkLog {
    std::string_view topic;
    std::string_view group;
    /** Null for standard error. */
    WarningSink *warnings;
    /** Null unless the work has its own logger. The store's logger already gets failures from the library. */
    WarningSink *failures;
    /** Null unless the store has a logger. */
    WarningSink *of_store;

    std::string place(std::int32_t partition, std::int64_t offset) const {
        return "offset " + std::to_string(offset) + " of " + std::string(topic) + "-" + std::to_string(partition);
    }

    /** The text has the form of the library's warning. */
    std::string failure_text(const Message &job, const std::string &reason) const {
        return "group " + std::string(group) + ": attempt " + std::to_string(job.attempt()) + " of the job at " +
               place(job.partition(), job.offset()) + (reason.empty() ? " failed" : " failed: ") + reason;
    }

    /** Keeps the store's logger from repeating a failure. It must precede the answer, which causes the library's warning. */
    void claim_failure(const Message &job, const std::string &reason) const {
        if (failures != nullptr && of_store != nullptr) of_store->skip_once(failure_text(job, reason));
    }

    void note_failure(const Message &job, const std::string &reason) const {
        if (failures != nullptr) failures->warn(failure_text(job, reason));
    }
};

/** Each worker receives jobs and runs the handler. A supervisor replaces those whose handlers hang, and ends the others after a failure. */
template <class Handler>
class Workers {
public:
    Workers(klog_store store, const Subscription &jobs, Handler &handler, const Cancel *cancel,
            std::chrono::milliseconds time_limit, const WorkLog &log) noexcept
        : store_(store), jobs_(jobs), handler_(handler), time_limit_(std::min(time_limit, time_limit_max)), log_(log) {
        waiting_.cancel = cancel;
    }

    /** The calling thread is one of the workers. */
    Result<void> run(int count) {
        hung_max_ = static_cast<std::size_t>(count) + extra_hung_max;
        Worker *own = nullptr;
        std::thread supervisor;
        Lock lock(mutex_);
        note(guarded([&] {
            own = &workers_.emplace_back();
            supervisor = std::thread([this] { supervise(); });
            for (int i = 1; i < count; ++i) start_worker();
            return Result<void>();
        }));
        lock.unlock();
        if (!supervisor.joinable()) return result_;
        work(*own);
        supervisor.join();
        for (Worker &worker : workers_) {
            if (worker.thread.joinable()) worker.thread.join();
        }
        return result_;
    }

private:
    using Clock = std::chrono::steady_clock;
    using Lock = std::unique_lock<std::mutex>;

    enum class Stage : std::uint8_t { Receiving, Handling, Answering, Ended };

    /** mutex_ guards it. Only its own thread changes job. */
    struct Worker {
        std::thread thread;
        Stage stage = Stage::Receiving;
        bool is_replaced = false;
        RunningJob job;
        std::int32_t partition = 0;
        std::int64_t offset = 0;
        /** Also tells one job from the next. */
        Clock::time_point started;
        /** When the supervisor found that the owner has ended the job's time limit, or that the job was revoked. */
        std::optional<Clock::time_point> lost;
        /** Whether an operator has retried or discarded the job. */
        bool is_revoked = false;

        bool is_active() const noexcept { return !is_replaced && stage != Stage::Ended; }
        bool is_watched() const noexcept { return !is_replaced && stage == Stage::Handling; }
    };

    /** How long after its time limit, or after its job was revoked, a handler counts as hung. */
    static constexpr std::chrono::milliseconds hung_after{1000};
    /** With a time limit: how often the supervisor asks about overdue jobs, and looks for the stop, which must reach the owner in time. */
    static constexpr std::chrono::milliseconds poll_interval{50};
    /** A longer time would overflow the steady clock. */
    static constexpr std::chrono::milliseconds time_limit_max = std::chrono::hours(24 * 365 * 100);
    /** So many more handlers than there are workers may hang after their time limit. */
    static constexpr std::size_t extra_hung_max = 16;

    /** Keeps the first failure. The caller holds the lock. */
    void note(const Result<void> &done) {
        if (result_) result_ = done;
    }

    /** The caller holds the lock. */
    void start_worker() {
        std::list<Worker> added(1);
        added.front().thread = std::thread([this, &worker = added.front()] { work(worker); });
        workers_.splice(workers_.end(), added);
    }

    void work(Worker &worker) {
        RunningJob *const outer = running_job;
        const Result<void> done = guarded([&] { return run_jobs(worker); });
        running_job = outer;
        const Lock lock(mutex_);
        note(done);
        worker.stage = Stage::Ended;
        changed_.notify_one();
    }

    Result<void> run_jobs(Worker &worker) {
        for (std::optional<Message> next;;) {
            auto job = next ? Result<std::optional<Message>>(std::exchange(next, std::nullopt)) : jobs_.receive(waiting_);
            if (!job) return job.status() == KLOG_ERR_CANCELLED ? Result<void>() : job.error();
            if (!*job || !begin(worker, **job)) return {};
            (*job)->is_from_work_ = true;
            running_job = &worker.job;
            const Outcome outcome = outcome_of(**job);
            if (!advance(worker, Stage::Answering)) return {};
            auto answered = outcome.status == KLOG_OK ? jobs_.ack_and_receive(**job, next) : nack(**job, outcome);
            if (!answered && answered.status() != KLOG_ERR_NOT_HELD) return answered;
            if (!advance(worker, Stage::Receiving)) return {};
        }
    }

    /** Returns false after a failure, and the end of the subscription then returns the job. */
    bool begin(Worker &worker, const Message &job) {
        const Lock lock(mutex_);
        if (!result_) return false;
        worker.stage = Stage::Handling;
        worker.job.store = store_;
        worker.job.delivery = job.delivery();
        worker.job.stop = cancel_of(waiting_.cancel);
        worker.job.own_changes = 0;
        worker.partition = job.partition();
        worker.offset = job.offset();
        worker.started = Clock::now();
        worker.lost.reset();
        return true;
    }

    /** Returns whether the worker continues. A failure lets it answer its job first. */
    bool advance(Worker &worker, Stage stage) {
        const Lock lock(mutex_);
        worker.stage = stage;
        return !worker.is_replaced && (stage == Stage::Answering || result_);
    }

    template <class Test>
    std::size_t count(Test test) const {
        return static_cast<std::size_t>(std::count_if(workers_.begin(), workers_.end(), test));
    }

    void supervise() {
        Lock lock(mutex_);
        bool is_closed = false;
        for (auto next_check = Clock::now() + job_check_interval;;) {
            auto until = next_check;
            for (Worker &worker : workers_) {
                if (worker.is_watched()) until = std::min(until, replace_if_hung(worker));
            }
            log_pending_warning(lock);
            const auto is_busy = [](const Worker &worker) { return worker.is_active() && worker.stage != Stage::Receiving; };
            if (!result_ && !is_closed && count(is_busy) == 0) {
                // The running jobs have finished, and this wakes the workers that wait.
                is_closed = true;
                static_cast<void>(klog_subscription_close(jobs_.raw()));
            }
            if (count([](const Worker &worker) { return worker.is_active(); }) == 0) return;
            if (time_limit_.count() > 0) until = std::min(until, Clock::now() + poll_interval);
            changed_.wait_until(lock, until);
            if (time_limit_.count() > 0) spare_attempts(lock);
            const bool is_due = Clock::now() >= next_check;
            check_jobs(lock, is_due);
            if (is_due) next_check = Clock::now() + job_check_interval;
        }
    }

    void log_pending_warning(Lock &lock) {
        if (pending_warning_.empty()) return;
        lock.unlock();
        static_cast<void>(guarded([this] {
            warn(log_.warnings, std::exchange(pending_warning_, {}));
            return Result<void>();
        }));
        lock.lock();
    }

    /** After the stop, a time limit must make no dead letter. */
    void spare_attempts(Lock &lock) {
        for (const Worker &worker : workers_) {
            if (!worker.is_watched() || !worker.job.is_stopping()) continue;
            const klog_delivery delivery = worker.job.delivery;
            const klog_call call{job_check_interval.count(), {}, 0, 0};
            lock.unlock();
            const klog_status status = klog_store_nack(store_, &delivery, KLOG_NACK_SPARE, 0, "", 0, &call, nullptr);
            lock.lock();
            // The next round tries again.
            if (status != KLOG_OK) break;
        }
    }

    /** Notes which jobs are lost, and forgets the threads that have ended. Only overdue jobs are checked unless the check is due. */
    void check_jobs(Lock &lock, bool is_due) {
        for (Worker &worker : workers_) {
            const Clock::time_point started = worker.started;
            if (!worker.is_watched() || worker.lost) continue;
            const bool is_overdue = time_limit_.count() > 0 && Clock::now() - started >= time_limit_;
            if (!is_overdue && (!is_due || Clock::now() - started < job_check_interval)) continue;
            // The stop must not wait for an owner that hangs.
            std::optional<bool> is_lost = true;
            if (!is_overdue || !worker.job.is_stopping()) {
                const klog_delivery delivery = worker.job.delivery;
                lock.unlock();
                is_lost = is_overdue ? has_ended(store_, delivery) : is_revoked(store_, delivery);
                lock.lock();
            }
            // Without an owner no replacement would get a job either. The next round asks again.
            if (!is_lost) break;
            if (*is_lost && worker.started == started && (is_overdue || worker.job.own_changes == 0)) {
                worker.lost = Clock::now();
                worker.is_revoked = !is_overdue;
            }
        }
        workers_.remove_if([](Worker &worker) {
            const bool is_done = worker.stage == Stage::Ended && worker.thread.joinable();
            if (is_done) worker.thread.join();
            return is_done;
        });
    }

    /** Returns when the handler will count as hung. */
    Clock::time_point replace_if_hung(Worker &worker) {
        if (!worker.lost) return Clock::time_point::max();
        const Clock::time_point hung = *worker.lost + hung_after;
        if (Clock::now() < hung) return hung;
        worker.is_replaced = true;
        if (result_) note(guarded([&] { return replace(worker); }));
        return Clock::time_point::max();
    }

    /** Fails if too many handlers hang. Time limits can pass without end, but each revoked job has cost an operator a call. */
    Result<void> replace(const Worker &last) {
        const auto is_hung = [](const Worker &worker) { return worker.is_replaced && worker.stage == Stage::Handling && !worker.is_revoked; };
        const std::size_t hung = count(is_hung);
        if (hung < hung_max_) {
            start_worker();
            return {};
        }
        const std::string text = "the work ends, because " + std::to_string(hung) +
                                 " handlers have not returned after their time limit; the last runs the job at " +
                                 log_.place(last.partition, last.offset);
        // The caller gets the error only once the handlers have returned.
        pending_warning_ = text;
        return error_of(KLOG_ERR_TIMED_OUT, text);
    }

    /** Takes a copy, because the handler may move from its argument. */
    Outcome outcome_of(Message job) {
        const HandlingScope scope = job.handling();
#if defined(__cpp_exceptions)
        try {
#endif
            const Result<void> handled = result_of(handler_, job);
            return {handled.status(), handled ? "" : handled.error().what()};
#if defined(__cpp_exceptions)
        } catch (const std::exception &error) {
            const char *const reason = error.what();
            return {status_of_exception(), reason != nullptr ? reason : "unknown exception"};
        } catch (...) {
            return {status_of_exception(), "unknown exception"};
        }
#endif
    }

    Result<void> nack(const Message &job, const Outcome &outcome) const {
        const klog_status status = outcome.status;
        if (is_full(status)) return await_space(job, outcome.reason);
        if (status == KLOG_ERR_CANCELLED && running_job->is_stopping()) return job.postpone({});
        log_.claim_failure(job, outcome.reason);
        // The answer comes first, because a logger may block or exit.
        auto answered = job.retry(outcome.reason);
        // A wait for space that the time limit has ended costs no attempt.
        if (answered || status != KLOG_ERR_NOT_HELD) log_.note_failure(job, outcome.reason);
        return answered;
    }

    klog_store store_;
    const Subscription &jobs_;
    Handler &handler_;
    std::chrono::milliseconds time_limit_;
    WorkLog log_;
    /** Only the supervisor uses it. It is logged without the lock, because a logger may block. */
    std::string pending_warning_;
    CallOptions waiting_;
    std::size_t hung_max_ = 0;
    std::mutex mutex_;
    /** Signals to the supervisor that a worker has ended. */
    std::condition_variable changed_;
    /** After the start, only the supervisor adds and removes them. */
    std::list<Worker> workers_;
    Result<void> result_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_WORKERS_HPP */
