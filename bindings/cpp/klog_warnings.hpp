/* klog_warnings.hpp: passes the warnings of a store and its workers to the program's logger. Include klog.hpp instead. */
#ifndef KLOG_WARNINGS_HPP
#define KLOG_WARNINGS_HPP

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <new>
#include <thread>

#include <poll.h>
#include <unistd.h>

#include "klog_data.hpp"
#include "klog_status.hpp"

namespace klog {
inline namespace v0 {

/**
 * Takes one warning, without a final newline. Calls do not overlap, and exceptions are ignored. It may use its store, but must not
 * close it, except by calling exit. The last warnings can arrive during the close, when calls of the store fail.
 */
using Logger = std::function<void(std::string_view)>;

namespace detail {

/** The latest failures that the logger of a work has taken. The library reports them too. Thread-safe. */
class LoggedFailures {
public:
    void add(std::string_view text) {
        const std::lock_guard<std::mutex> lock(mutex_);
        // The library limits the rate of its warnings, so some entries are never removed otherwise.
        if (texts_.size() == count_max) texts_.pop_front();
        texts_.emplace_back(text.substr(0, compared_bytes));
    }

    /** Returns whether the warning was among them. */
    bool remove(std::string_view warning) {
        const std::lock_guard<std::mutex> lock(mutex_);
        const auto found = std::find(texts_.begin(), texts_.end(), warning.substr(0, compared_bytes));
        if (found == texts_.end()) return false;
        texts_.erase(found);
        return true;
    }

private:
    static constexpr std::size_t count_max = 1024;
    /** The library truncates a reason to this size. */
    static constexpr std::size_t compared_bytes = 512;

    std::mutex mutex_;
    std::deque<std::string> texts_;
};

/** The logger of a store or of one work. A store's topics share it, because work may outlive the Store. */
class WarningSink {
public:
    explicit WarningSink(Logger logger) : logger_(std::move(logger)) {}

    /** Drops the next warning with this text. It does not wait for the logger. */
    void skip_once(std::string_view text) { skipped_.add(text); }

    void warn(std::string_view text) {
        if (skipped_.remove(text)) return;
        const std::lock_guard<std::mutex> lock(mutex_);
        caller_ = std::this_thread::get_id();
#if defined(__cpp_exceptions)
        try {
            logger_(text);
        } catch (...) { // NOLINT(bugprone-empty-catch): there is nowhere to report that logging fails
        }
#else
        logger_(text);
#endif
        caller_ = std::thread::id();
    }

    bool is_running_on_this_thread() const noexcept { return caller_ == std::this_thread::get_id(); }

private:
    std::mutex mutex_;
    std::atomic<std::thread::id> caller_{std::thread::id()};
    Logger logger_;
    LoggedFailures skipped_;
};

/** Without a sink, the warning goes to standard error like those of the library: not if that is full, or its reader has gone. */
inline void warn(WarningSink *sink, const std::string &text) {
    if (sink != nullptr) return sink->warn(text);
    pollfd output{STDERR_FILENO, POLLOUT, 0};
    if (::poll(&output, 1, 0) != 1 || output.revents != POLLOUT) return;
    static_cast<void>(std::fputs(("klog: " + text + "\n").c_str(), stderr));
}

/** The thread that takes the events of a store, and logs the warnings among them. */
class WarningThread {
public:
    WarningThread(klog_store store, Cancel stop, Logger logger)
        : store_(store), stop_(std::move(stop)), sink_(std::make_shared<WarningSink>(std::move(logger))),
          thread_(run, store, stop_.raw(), sink_) {}
    WarningThread(const WarningThread &) = delete;
    WarningThread &operator=(const WarningThread &) = delete;
    ~WarningThread() {
        stop();
        finish();
    }

    const std::shared_ptr<WarningSink> &sink() const noexcept { return sink_; }

    /** Takes the remaining warnings. It must precede the close of the store, which would discard them. */
    void stop() noexcept {
        if (!thread_.joinable()) return;
        std::int32_t unused = -1;
        if (klog_store_fd(store_, &unused, nullptr) == KLOG_ERR_FORKED) {
            // A child does not have the thread, and a join or a detach could reach one of its own.
            return abandon_thread();
        }
        stop_.fire();
        while (take_warnings(store_, {0, {}, 0, 0}, [this](const std::string &text) { remaining_.push_back(text); })) {}
    }

    /** Logs the remaining warnings. It must follow the close of the store, which ends the logger's own waits for that. */
    void finish() noexcept {
        // The logger has called exit, which destroys a static Store. That call never returns, so no other can follow it.
        const bool is_exiting = sink_->is_running_on_this_thread();
        if (is_exiting) abandon_thread();
        if (thread_.joinable()) thread_.join();
        for (const std::string &text : std::exchange(remaining_, {})) warn(is_exiting ? nullptr : sink_.get(), text);
    }

private:
    void abandon_thread() noexcept { new (&thread_) std::thread(); }

    /** It uses no member, because an abandoned thread outlives them. */
    static void run(klog_store store, klog_cancel stop, const std::shared_ptr<WarningSink> &sink) {
        while (take_warnings(store, {-1, stop, 0, 0}, [&sink](const std::string &text) { sink->warn(text); })) {}
    }

    template <class F>
    static bool take_warnings(klog_store store, const klog_call &call, F &&take) {
        const auto events = call_for_text([&](auto... output) { return klog_store_events(store, &call, output...); });
        if (!events) return false;
        each_line(*events, [&take](const std::vector<std::string> &line) {
            if (line[0] == "warning") take(line[1]);
        });
        return true;
    }

    klog_store store_;
    Cancel stop_;
    std::shared_ptr<WarningSink> sink_;
    std::vector<std::string> remaining_;
    std::thread thread_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_WARNINGS_HPP */
