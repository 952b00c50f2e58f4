/* klog_warnings.hpp: passes the warnings of a store and its workers to the program's logger. Include klog.hpp instead. */
#ifndef KLOG_WARNINGS_HPP
#define KLOG_WARNINGS_HPP

#include <cstdio>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>

#include "klog_data.hpp"
#include "klog_status.hpp"

namespace klog {
inline namespace v0 {

/** Takes one warning, without a final newline. Calls do not overlap. It must not close its store, and its exceptions are ignored. */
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
    ~WarningThread() { finish(); }

    const std::shared_ptr<WarningSink> &sink() const noexcept { return sink_; }

    /** Logs the remaining warnings. It must precede the close of the store, which would discard them. */
    void finish() noexcept {
        stop_.fire();
        if (thread_.joinable()) thread_.join();
    }

private:
    void run() const {
        while (log_events({-1, stop_.raw(), 0, 0})) {}
        while (log_events({0, {}, 0, 0})) {}
    }

    bool log_events(const klog_call &call) const {
        const auto events = call_for_text([&](auto... output) { return klog_store_events(store_, &call, output...); });
        if (!events) return false;
        each_line(*events, [this](const std::vector<std::string> &line) {
            if (line[0] == "warning") sink_->warn(line[1]);
        });
        return true;
    }

    klog_store store_;
    Cancel stop_;
    std::shared_ptr<WarningSink> sink_;
    std::thread thread_;
};

} // namespace detail
} // namespace v0
} // namespace klog

#endif /* KLOG_WARNINGS_HPP */
