/* klog_warnings.hpp: passes the warnings of a store and its workers to the program's logger. Include klog.hpp instead. */
#ifndef KLOG_WARNINGS_HPP
#define KLOG_WARNINGS_HPP

#include <cstdio>
#include <functional>
#include <memory>
#include <mutex>
#include <new>
#include <thread>

#include "klog_data.hpp"
#include "klog_status.hpp"

namespace klog {
inline namespace v0 {

/**
 * Takes one warning, without a final newline. Calls do not overlap, and exceptions are ignored. It may use its store, but must not
 * close it. The last warnings can arrive during the close, when calls of the store fail.
 */
using Logger = std::function<void(std::string_view)>;

namespace detail {

/** A store's logger. Its topics share it, because work may outlive the Store. */
class WarningSink {
public:
    explicit WarningSink(Logger logger) : logger_(std::move(logger)) {}

    void warn(std::string_view text) {
        const std::lock_guard<std::mutex> lock(mutex_);
#if defined(__cpp_exceptions)
        try {
            logger_(text);
        } catch (...) { // NOLINT(bugprone-empty-catch): there is nowhere to report that logging fails
        }
#else
        logger_(text);
#endif
    }

private:
    std::mutex mutex_;
    Logger logger_;
};

/** Without a sink, the warning goes to standard error like those of the library. */
inline void warn(WarningSink *sink, const std::string &text) {
    if (sink != nullptr) return sink->warn(text);
    static_cast<void>(std::fputs(("klog: " + text + "\n").c_str(), stderr));
}

/** The thread that takes the events of a store, and logs the warnings among them. */
class WarningThread {
public:
    WarningThread(klog_store store, Cancel stop, Logger logger)
        : store_(store), stop_(std::move(stop)), sink_(std::make_shared<WarningSink>(std::move(logger))), thread_([this] { run(); }) {}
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
            new (&thread_) std::thread();
            return;
        }
        stop_.fire();
        while (take_warnings({0, {}, 0, 0}, [this](const std::string &text) { remaining_.push_back(text); })) {}
    }

    /** Logs the remaining warnings. It must follow the close of the store, which ends the logger's own waits for that. */
    void finish() noexcept {
        if (thread_.joinable()) thread_.join();
        for (const std::string &text : std::exchange(remaining_, {})) sink_->warn(text);
    }

private:
    void run() const {
        while (take_warnings({-1, stop_.raw(), 0, 0}, [this](const std::string &text) { sink_->warn(text); })) {}
    }

    template <class F>
    bool take_warnings(const klog_call &call, F &&take) const {
        const auto events = call_for_text([&](auto... output) { return klog_store_events(store_, &call, output...); });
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
