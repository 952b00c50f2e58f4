/* klog_message.hpp: the records and subscriptions of a store. Include klog.hpp instead. */
#ifndef KLOG_MESSAGE_HPP
#define KLOG_MESSAGE_HPP

#include <algorithm>
#include <atomic>
#include <exception>
#include <memory>

#include "klog_data.hpp"
#include "klog_running_job.hpp"

namespace klog {
inline namespace v0 {

/** How long a call of a store waits for records or space. See klog_call. */
struct CallOptions {
    /** 0 does not wait, and -1 waits without a limit. */
    std::chrono::milliseconds timeout = std::chrono::milliseconds(-1);
    const Cancel *cancel = nullptr;
    /** KLOG_CALL_NOTIFY, for event loops. */
    std::uint32_t flags = 0;

    klog_call raw() const noexcept {
        return {timeout.count(), detail::cancel_of(cancel), detail::handled_delivery != nullptr ? flags | KLOG_CALL_IN_HANDLER : flags, 0};
    }
};

namespace detail {

/** Names the record that this thread is handling, if any. Every write must use this instead of CallOptions::raw. */
inline klog_job_call job_call(const CallOptions &options) noexcept {
    klog_job_call with{options.raw(), {}};
    if (handled_delivery != nullptr) {
        with.call.flags |= KLOG_CALL_FOR_JOB;
        with.job = *handled_delivery;
    }
    return with;
}

/** Makes a call that takes a klog_call. */
template <class F>
Result<void> call_with(const CallOptions &options, F &&f) {
    const klog_job_call with = job_call(options);
    return call([&](klog_error *err) { return f(&with.call, err); });
}

/** The pointer of a required text, which is not null even if the text is empty. */
inline const char *chars(std::string_view string) noexcept { return string.empty() ? "" : string.data(); }

inline Error error_of(klog_status status, std::string_view message) {
    klog_error raw = Error(status).raw();
    raw.message_len = static_cast<decltype(raw.message_len)>(message.copy(raw.message, sizeof raw.message - 1));
    return Error(raw);
}

inline Error invalid_argument(std::string_view message) {
    return error_of(KLOG_ERR_INVALID_ARGUMENT, message);
}

/** Refuses a text that the C API takes NUL-terminated, and would therefore cut short. */
inline Result<void> check_terminable(std::string_view what, std::initializer_list<std::string_view> texts) {
    for (const std::string_view each : texts) {
        if (each.find('\0') != std::string_view::npos) return invalid_argument(std::string(what) + " must not contain NUL");
    }
    return {};
}

/** Calls a function of the program. Any other return type would hide a failure. */
template <class F, class A>
Result<void> result_of(F &f, A &argument) {
    using Returned = decltype(f(argument));
    static_assert(std::is_void_v<Returned> || std::is_convertible_v<Returned, Result<void>>,
                  "the function must return void or klog::Result<void>");
    if constexpr (std::is_void_v<Returned>) {
        f(argument);
        return {};
    } else {
        return f(argument);
    }
}

template <class Handler>
class Workers;

inline Result<void> await_space(const Message &job, std::string_view reason);

} // namespace detail

/** The guard that Message::handling returns. Keep it in a local variable, and not across the suspension of a coroutine. */
class HandlingScope {
public:
    HandlingScope(const HandlingScope &) = delete;
    HandlingScope &operator=(const HandlingScope &) = delete;
    ~HandlingScope() { detail::handled_delivery = outer_; }

private:
    friend class Message;

    explicit HandlingScope(const klog_delivery &delivery) noexcept : delivery_(delivery) { detail::handled_delivery = &delivery_; }

    klog_delivery delivery_;
    const klog_delivery *outer_ = detail::handled_delivery;
};

/** A record that a store returns. It owns its bytes, which its copies share. Thread-safe. */
class Message : public RecordRef {
public:
    /** Copies a record that the C API returned. */
    Message(klog_store store, const klog_message &message) : Message(store, std::make_shared<const Storage>(message)) {}

    std::int32_t partition() const noexcept { return delivery().partition; }
    /** How many records before this one were deleted unread, or skipped as corrupt. */
    std::uint64_t missed() const noexcept { return delivery().missed; }
    /** The number of this attempt in a work queue, from 1. */
    std::uint32_t attempt() const noexcept { return delivery().attempt; }
    const klog_delivery &delivery() const noexcept { return storage_->message.delivery; }

    /**
     * Marks this thread's writes as the output of this record while the result exists, as Topic::work does in a handler. Use it in
     * a receive loop, or in a handler's thread pool. The writes may use the handlers' share of a full store. See KLOG_CALL_FOR_JOB.
     */
    [[nodiscard]] HandlingScope handling() const noexcept { return HandlingScope(delivery()); }

    /** Acknowledges the record and, in a subscription in order, the earlier ones of its partition. See klog_store_ack. */
    Result<void> ack() const {
        return detail::call_with(answer_options(), [&](auto... rest) { return klog_store_ack(store_, &delivery(), rest...); });
    }
    /** Acknowledges records of one store, on all their partitions. By default it waits 30 seconds. See klog_store_ack_many. */
    static Result<void> ack_many(const std::vector<Message> &messages, const CallOptions &options = answering) {
        if (messages.empty()) return {};
        std::vector<klog_delivery> deliveries;
        deliveries.reserve(messages.size());
        for (const Message &message : messages) deliveries.push_back(message.delivery());
        return detail::call_with(options, [&](auto... rest) {
            return klog_store_ack_many(messages[0].store_, deliveries.data(), deliveries.size(), rest...);
        });
    }
    /** Ends a worker's attempt as failed. After the last attempt the record becomes a dead letter with this reason. */
    Result<void> retry(std::string_view reason) const {
        const bool is_stopping = detail::running_job != nullptr && detail::running_job->is_stopping();
        return nack(is_stopping ? KLOG_NACK_IN_SHUTDOWN : KLOG_NACK_RETRY, 0, reason);
    }
    /** Makes a worker's record a dead letter now. */
    Result<void> reject(std::string_view reason) const { return nack(KLOG_NACK_REJECT, 0, reason); }
    /** Has a worker's record delivered again after a delay. The attempt does not count. */
    Result<void> postpone(std::chrono::milliseconds delay) const { return nack(KLOG_NACK_POSTPONE, delay.count(), ""); }

private:
    friend class Tx;
    template <class Handler>
    friend class detail::Workers;
    friend Result<void> detail::await_space(const Message &job, std::string_view reason);

    /** An answer cannot be cancelled, so that a shutdown does not lose finished work. */
    static constexpr CallOptions answering{std::chrono::seconds(30)};

    /**
     * The answer to a job of Topic::work waits for the store's owner until the work is stopped or the store is closed. Others
     * keep their limit, because a receive loop may have no way to end the wait.
     */
    CallOptions answer_options() const noexcept { return is_from_work_ ? CallOptions{} : answering; }

    struct Storage {
        klog_message message;
        std::vector<klog_header> headers;
        std::string data;

        explicit Storage(const klog_message &from)
            : message(from), headers(from.record.headers, from.record.headers + from.record.header_count) {
            klog_record &record = message.record;
            std::uint64_t size = record.key_len + record.value_len;
            for (const klog_header &header : headers) size += header.key_len + header.value_len;
            data.resize(static_cast<std::size_t>(size));
            char *next = data.data();
            const auto keep = [&next](auto &pointer, std::uint64_t length) {
                if (pointer == nullptr) return;
                std::memcpy(next, pointer, static_cast<std::size_t>(length));
                pointer = std::exchange(next, next + length);
            };
            keep(record.key, record.key_len);
            keep(record.value, record.value_len);
            for (klog_header &header : headers) {
                keep(header.key, header.key_len);
                keep(header.value, header.value_len);
            }
            record.headers = headers.data();
        }
    };

    Message(klog_store store, std::shared_ptr<const Storage> storage) noexcept
        : RecordRef(storage->message.record), store_(store), storage_(std::move(storage)) {}

    Result<void> nack(std::uint32_t how, std::int64_t delay_ms, std::string_view reason) const {
        return detail::call_with(answer_options(), [&](auto... rest) {
            return klog_store_nack(store_, &delivery(), how, delay_ms, detail::chars(reason), reason.size(), rest...);
        });
    }

    klog_store store_;
    std::shared_ptr<const Storage> storage_;
    bool is_from_work_ = false;
};

/** Options of Topic::subscribe and Topic::work. See klog_subscribe_options. */
struct SubscribeOptions {
    /** KLOG_SUBSCRIBE_ bits. */
    std::uint32_t flags = 0;
    /** Where a plain reader or a new group starts, and the offset or time for that. */
    std::uint32_t start = KLOG_START_EARLIEST;
    std::int64_t start_at = 0;
    /** For work, the attempts before a record becomes a dead letter. Default: 5. */
    std::uint32_t attempts = 0;
    /** For work, the delays after failed attempts. The last one repeats. Default: 1 s, 10 s, 2 min and 15 min. */
    std::vector<std::chrono::milliseconds> delays = {};
    /** For work, how long a worker may hold a record. Default: no limit. */
    std::chrono::milliseconds time_limit = {};
};

namespace detail {

/** Tells the store if an exception destroys a worker's subscription. Any of its deliveries names it. */
class LoopWatch {
public:
    explicit LoopWatch(klog_store store) noexcept : store_(store) {}
    LoopWatch(const LoopWatch &) = delete;
    LoopWatch &operator=(const LoopWatch &) = delete;
    ~LoopWatch() {
        if (!has_delivery_ || std::uncaught_exceptions() <= exceptions_) return;
        const klog_call call = CallOptions{std::chrono::seconds(8)}.raw();
        const char *reason = "an exception has left the receive loop";
        // After a failure the close refunds the attempt.
        const klog_status status = klog_store_nack(store_, &delivery_, KLOG_NACK_ABANDON, 0, reason, KLOG_NTS, &call, nullptr);
        static_cast<void>(status);
    }

    void note(const klog_delivery &delivery) noexcept {
        if (!has_delivery_.exchange(true)) delivery_ = delivery;
    }

private:
    klog_store store_;
    int exceptions_ = std::uncaught_exceptions();
    std::atomic<bool> has_delivery_{false};
    klog_delivery delivery_{};
};

} // namespace detail

/**
 * Receives the records of a topic. Its messages can be acknowledged until it is closed or destroyed. If an exception destroys
 * a worker's subscription while it holds exactly one job, that job fails its attempt. Thread-safe.
 */
class Subscription : public detail::Handle<klog_subscription, klog_subscription_close> {
public:
    Subscription() noexcept = default;
    Subscription(klog_store store, klog_subscription handle) noexcept : Handle(handle), store_(store) {}

    /** Waits for a record. Returns std::nullopt at the timeout, and after the last one with KLOG_SUBSCRIBE_STOP_AT_END. */
    Result<std::optional<Message>> receive(const CallOptions &options = {}) const {
        klog_message message{};
        auto received = detail::call_with(options, [&](const klog_call *call, klog_error *err) {
            return klog_subscription_receive(raw(), call, &message, 1, nullptr, err);
        });
        if (received && watch_) watch_->note(message.delivery);
        if (received) return std::optional<Message>(std::in_place, store_, message);
        if (has_no_record(received.status(), options)) return std::optional<Message>();
        return received.error();
    }
    /**
     * As receive, for up to max records. It waits only for the first, and returns none where receive returns std::nullopt.
     * For a worker, each record starts an attempt.
     */
    Result<std::vector<Message>> receive_many(std::size_t max, const CallOptions &options = {}) const {
        std::vector<klog_message> batch(std::min(max, batch_records));
        std::size_t count = 0;
        auto received = detail::call_with(options, [&](const klog_call *call, klog_error *err) {
            return klog_subscription_receive(raw(), call, batch.data(), batch.size(), &count, err);
        });
        if (!received && !has_no_record(received.status(), options)) return received.error();
        if (count > 0 && watch_) watch_->note(batch[0].delivery);
        std::vector<Message> messages;
        messages.reserve(count);
        for (std::size_t i = 0; i < count; ++i) messages.emplace_back(store_, batch[i]);
        return messages;
    }
    /** Leaves the group. Unacknowledged records are delivered again, at no cost of an attempt. */
    Result<void> close() noexcept { return close_now(); }

private:
    friend class Topic;
    template <class>
    friend class detail::Workers;

    static constexpr std::size_t batch_records = 4096;

    /** Acknowledges a worker's job, and sets next if another can start at once. */
    Result<void> ack_and_receive(const Message &job, std::optional<Message> &next) const {
        klog_message message{};
        std::size_t count = 0;
        auto done = detail::call([&](klog_error *err) {
            return klog_subscription_ack_and_receive(raw(), &job.delivery(), 1, &message, &count, err);
        });
        if (count > 0) next.emplace(store_, message);
        return done;
    }

    /** Without a timeout, KLOG_ERR_TIMED_OUT means that the owner does not answer. */
    static bool has_no_record(klog_status status, const CallOptions &options) noexcept {
        return status == KLOG_ERR_END || (status == KLOG_ERR_TIMED_OUT && options.timeout.count() >= 0);
    }

    klog_store store_{};
    /** Null unless it is a worker's. */
    std::unique_ptr<detail::LoopWatch> watch_;
};

} // namespace v0
} // namespace klog

#endif /* KLOG_MESSAGE_HPP */
