/* klog_runner.hpp: the thread of a handler that has a time limit. Include klog.hpp instead. */
#ifndef KLOG_RUNNER_HPP
#define KLOG_RUNNER_HPP

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>

namespace klog {
inline namespace v0 {
namespace detail {

/** Runs the tasks of one worker, which can thus leave one at a time limit. Destroying it waits for its task. */
class Runner {
public:
    Runner() : thread_([this] { loop(); }) {}
    Runner(const Runner &) = delete;
    Runner(Runner &&) = delete;
    Runner &operator=(const Runner &) = delete;
    Runner &operator=(Runner &&) = delete;
    ~Runner() {
        {
            const std::lock_guard<std::mutex> lock(mutex_);
            is_closed_ = true;
        }
        changed_.notify_all();
        thread_.join();
    }

    /** Returns whether the task has ended in time. It must not throw. */
    bool run(std::function<void()> task, std::chrono::milliseconds timeout) {
        std::unique_lock<std::mutex> lock(mutex_);
        task_ = std::move(task);
        changed_.notify_all();
        return changed_.wait_for(lock, timeout, [this] { return !task_; });
    }

    bool is_idle() {
        const std::lock_guard<std::mutex> lock(mutex_);
        return !task_;
    }

private:
    void loop() {
        std::unique_lock<std::mutex> lock(mutex_);
        for (;;) {
            changed_.wait(lock, [this] { return task_ || is_closed_; });
            if (!task_) return;
            lock.unlock();
            task_();
            lock.lock();
            task_ = nullptr;
            changed_.notify_all();
        }
    }

    std::mutex mutex_;
    std::condition_variable changed_;
    /** Set until it has ended. */
    std::function<void()> task_;
    bool is_closed_ = false;
    std::thread thread_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_RUNNER_HPP */
