/* klog_store.hpp: a store, its topics and transactions. Include klog.hpp instead. */
#ifndef KLOG_STORE_HPP
#define KLOG_STORE_HPP

#include "klog_drain.hpp"
#include "klog_jobs.hpp"
#include "klog_keys.hpp"
#include "klog_status.hpp"
#include "klog_warnings.hpp"
#include "klog_workers.hpp"

namespace klog {
inline namespace v0 {

/** Options of Store::open. See klog_store_options. */
struct StoreOptions {
    /** KLOG_STORE_ bits. */
    std::uint32_t flags = 0;
    /** The size limit, at least 1 MiB. It is stored: 0 keeps the stored one, and -1 removes it. */
    std::int64_t max_bytes = 0;
};

/** Options of Store::topic. Zero keeps what is stored, and -1 removes a limit. See klog_topic_options. */
struct TopicOptions {
    std::uint32_t partitions = 0;
    std::int64_t max_bytes = 0;
    /** Older records are deleted, read or not. */
    std::chrono::milliseconds max_age = {};
    /** Groups that will subscribe later, so that a queue keeps its records for them. */
    std::vector<std::string> groups = {};
    /** Lines of KEY=VALUE, such as "compression.type=zstd". */
    std::string config = {};
};

namespace detail {

inline klog_status close_store(klog_store store) noexcept { return klog_store_close(store, nullptr); }

/** Makes a call that looks up a key. */
template <class F>
Result<std::optional<Message>> look_up(klog_store store, const CallOptions &options, F &&f) {
    klog_message found{};
    auto done = call_with(options, [&](const klog_call *with, klog_error *err) { return f(with, &found, err); });
    if (!done) return done.error();
    if (found.record.value == nullptr) return std::optional<Message>();
    return std::optional<Message>(std::in_place, store, found);
}

} // namespace detail

/** A topic of a store. It can be copied, needs no closing, and works until its Store is closed. Thread-safe. */
class Topic {
public:
    Topic() = default;

    const std::string &name() const noexcept { return name_; }

    /** Stores a record durably, and waits while the store is full. In a table, std::nullopt deletes the key. See klog_store_send. */
    Result<klog_position> send(NullableBytes key, NullableBytes value, const CallOptions &options = {}) const {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        const klog_job_call with = detail::job_call(options);
        return detail::call_for(klog_position{}, [&](auto... output) {
            return klog_store_send(store_, name_.data(), name_.size(), &record, 1, &with.call, output...);
        });
    }
    /** Stores all records or none, with their headers and timestamps. */
    Result<std::vector<klog_position>> send(const Batch &batch, const CallOptions &options = {}) const {
        const klog_job_call with = detail::job_call(options);
        return detail::call_for(std::vector<klog_position>(batch.size()), [&](auto *out, klog_error *err) {
            return klog_store_send_packed(store_, name_.data(), name_.size(), batch.packed().data(), batch.packed().size(),
                                          &with.call, out->data(), err);
        });
    }
    /** Stores a job unless one of its key is still to start. The value tells whether it is stored. See klog_store_send_unique. */
    Result<bool> send_unique(NullableBytes key, NullableBytes value, const CallOptions &options = {}) const {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        return detail::ask(options,
                           [&](auto... rest) { return klog_store_send_unique(store_, name_.data(), name_.size(), &record, rest...); });
    }
    /** The same for a batch of one record, with its headers and timestamp. */
    Result<bool> send_unique(const Batch &batch, const CallOptions &options = {}) const {
        const bytes_view packed = batch.packed();
        return detail::ask(options, [&](auto... rest) {
            return klog_store_send_unique_packed(store_, name_.data(), name_.size(), packed.data(), packed.size(), rest...);
        });
    }
    /**
     * Stores a send that the store makes later, or a schedule. With an id it replaces the pending send of that id, and the
     * value tells whether there was one. See klog_store_send_later.
     */
    Result<bool> send_later(NullableBytes key, NullableBytes value, const When &when, const std::string &id = {},
                            const CallOptions &options = {}) const {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        return when.send(id, options, [&](auto... rest) {
            return klog_store_send_later(store_, name_.data(), name_.size(), &record, rest...);
        });
    }
    /** The same for a batch of one record, with its headers. */
    Result<bool> send_later(const Batch &batch, const When &when, const std::string &id = {},
                            const CallOptions &options = {}) const {
        const bytes_view packed = batch.packed();
        return when.send(id, options, [&](auto... rest) {
            return klog_store_send_later_packed(store_, name_.data(), name_.size(), packed.data(), packed.size(), rest...);
        });
    }
    /** Cancels a send for later, or a schedule. The value is false if none of this id is pending: it is too late. */
    Result<bool> cancel_send(std::string_view id, const CallOptions &options = {}) const {
        return detail::ask(options, [&](auto... rest) {
            return klog_store_cancel_send(store_, name_.data(), name_.size(), detail::chars(id), id.size(), rest...);
        });
    }
    /** Returns the latest record of a key in a table or a history, or std::nullopt. Pass a binary key as klog::text(bytes). */
    Result<std::optional<Message>> get(std::string_view key, const CallOptions &options = {}) const {
        return detail::look_up(store_, options, [&](auto... rest) {
            return klog_store_get(store_, name_.data(), name_.size(), detail::chars(key), key.size(), rest...);
        });
    }
    /**
     * Returns what get would, as soon as the key has a record, or std::nullopt at the timeout. With after, the record must be
     * beyond that offset. Only an event loop needs a wait_id. See klog_store_wait_for_key.
     */
    Result<std::optional<Message>> wait_for_key(std::string_view key, std::optional<std::int64_t> after = std::nullopt,
                                                const CallOptions &options = {}, std::uint64_t wait_id = 0) const {
        auto found = detail::look_up(store_, options, [&](auto... rest) {
            return klog_store_wait_for_key(store_, name_.data(), name_.size(), detail::chars(key), key.size(), after.value_or(-1),
                                           wait_id, rest...);
        });
        // Without a timeout, KLOG_ERR_TIMED_OUT would mean that the owner does not answer.
        if (found.status() == KLOG_ERR_TIMED_OUT && options.timeout.count() >= 0) return std::optional<Message>();
        return found;
    }
    /**
     * Returns what get would for the first limit keys in a range, in byte order. It returns fewer only at the end. To continue,
     * set KeyRange::after to the last key. The timeout applies to each page of a long scan. See klog_store_scan.
     */
    Result<std::vector<Message>> scan(KeyRange range = {}, std::size_t limit = no_limit, const CallOptions &options = {}) const {
        return detail::collect_pages(store_, limit, options, [&](const Message *last, auto... rest) {
            if (last != nullptr) range.after = std::string(last->key_text());
            const klog_key_range raw = range.raw();
            return klog_store_scan(store_, name_.data(), name_.size(), &raw, rest...);
        });
    }
    /** As scan, from the highest key in the range to the lowest. It continues below KeyRange::after. */
    Result<std::vector<Message>> scan_reverse(KeyRange range = {}, std::size_t limit = no_limit,
                                              const CallOptions &options = {}) const {
        return scan(std::move(range), limit, detail::reversed(options));
    }
    /** Counts the keys that scan would return, without reading their records. */
    Result<std::uint64_t> count_keys(const KeyRange &range = {}, const CallOptions &options = {}) const {
        const klog_key_range raw = range.raw();
        const klog_call call = options.raw();
        return detail::call_for(std::uint64_t{0}, [&](auto... output) {
            return klog_store_count_keys(store_, name_.data(), name_.size(), &raw, &call, output...);
        });
    }
    /**
     * Returns the first limit records of a key in a history, in order, from the offset start. Records with a null value are
     * included. The timeout is as for scan.
     */
    Result<std::vector<Message>> read_key(std::string_view key, std::int64_t start = 0, std::size_t limit = no_limit,
                                          const CallOptions &options = {}) const {
        return detail::collect_pages(store_, limit, options, [&](const Message *last, auto... rest) {
            const std::int64_t from = detail::resume_at(start, last, options);
            return klog_store_read_key(store_, name_.data(), name_.size(), detail::chars(key), key.size(), from, rest...);
        });
    }
    /**
     * As read_key, for the last limit records below the offset before, the latest first. klog::max_offset starts at the latest
     * record. To continue, pass the offset of the last record returned.
     */
    Result<std::vector<Message>> read_key_reverse(std::string_view key, std::int64_t before, std::size_t limit,
                                                  const CallOptions &options = {}) const {
        return read_key(key, before, limit, detail::reversed(options));
    }
    /** Returns for each partition the offset after its last record. It covers every send that has returned. */
    Result<std::vector<klog_position>> end_offsets(const CallOptions &options = {}) const {
        const klog_call call = options.raw();
        return detail::call_for_positions(
            [&](auto... output) { return klog_store_end_offsets(store_, name_.data(), name_.size(), &call, output...); });
    }

    /** Reads in order from the position of a group. The group "" gives a plain reader. See klog_store_subscribe. */
    Result<Subscription> subscribe(std::string_view group, const SubscribeOptions &options = {},
                                   const CallOptions &waiting = {}) const {
        std::vector<std::int64_t> delays_ms;
        delays_ms.reserve(options.delays.size());
        for (const auto delay : options.delays) delays_ms.push_back(delay.count());
        auto opts = klog_init<klog_subscribe_options>();
        opts.flags = options.flags;
        opts.start = options.start;
        opts.start_at = options.start_at;
        opts.attempts = options.attempts;
        opts.time_limit_ms = options.time_limit.count();
        opts.delays_ms = delays_ms.data();
        opts.delay_count = delays_ms.size();
        klog_subscription out{};
        auto opened = detail::call_with(waiting, [&](const klog_call *call, klog_error *err) {
            return klog_store_subscribe(store_, name_.data(), name_.size(), detail::chars(group), group.size(), &opts, call,
                                        &out, err);
        });
        if (!opened) return opened.error();
        Subscription subscription(store_, out);
        if ((options.flags & KLOG_SUBSCRIBE_WORK) != 0) subscription.watch_ = std::make_unique<detail::LoopWatch>(store_);
        return subscription;
    }
    /**
     * Calls handler(const Message &) for each record, on several threads. Records with one key run one at a time, in order.
     *
     * The handler returns void or Result<void>. Success acknowledges the record. An error or exception retries it, and
     * after the last attempt makes it a dead letter. The handler may also answer itself, with Message or Tx::ack.
     *
     * When cancel fires, the running jobs finish and the call succeeds. A handler that may wait for space should pass cancel
     * to that call. Failing because of cancel or a full store costs no attempt, also in a nested exception. Any other failure
     * after cancel has fired makes no dead letter.
     *
     * A handler that still runs a second after its time limit is hung, and another thread replaces it. If 16 more handlers hang
     * than there are workers, the work ends with a warning and KLOG_ERR_TIMED_OUT. A handler is also replaced a second after
     * another thread or process has retried or discarded its job. The call returns only after every handler has.
     *
     * logger gets each error or exception that fails an attempt, and the warning about hung handlers. The threads of the work call
     * it. The store also reports failed attempts and dead letters, at a bounded rate, to the logger of Store::open or to standard
     * error. Without a logger, the warning about hung handlers goes there too. The logger of Store::open does not get the lines
     * that this logger gets.
     */
    template <class Handler>
    Result<void> work(std::string_view group, int workers, Handler &&handler, SubscribeOptions options = {},
                      const Cancel *cancel = nullptr, Logger logger = {}) const {
        if (workers < 1) return detail::invalid_argument("work needs at least one worker");
        options.flags |= KLOG_SUBSCRIBE_WORK;
        CallOptions waiting;
        waiting.cancel = cancel;
        auto jobs = subscribe(group, options, waiting);
        if (!jobs) return jobs.status() == KLOG_ERR_CANCELLED ? Result<void>() : jobs.error();
        std::optional<detail::WarningSink> own;
        detail::WorkLog log{name_, group, warnings_.get(), nullptr, warnings_.get()};
        if (logger) log.warnings = log.failures = &own.emplace(std::move(logger));
        return detail::Workers<Handler>(store_, *jobs, handler, cancel, options.time_limit, log).run(workers);
    }

    /**
     * For tests: runs the jobs that are due on the calling thread, including those that they send to this topic, and returns their
     * number. It waits for no retry and no send for later. The handler's first failure has the same effect on its job as in work.
     * An error is then returned, and an exception is rethrown. The time limit is ignored.
     */
    template <class Handler>
    Result<std::uint64_t> drain(std::string_view group, Handler &&handler, SubscribeOptions options = {}) const {
        // With the second flag, subscribing makes the scheduled sends that are due. The handlers of a round may add more.
        options.flags |= KLOG_SUBSCRIBE_WORK | KLOG_SUBSCRIBE_STOP_AT_END;
        options.time_limit = {};
        for (std::uint64_t total = 0;;) {
            const auto jobs = subscribe(group, options);
            if (!jobs) return jobs.error();
            const auto count = detail::drain_round(*jobs, handler);
            if (!count) return count.error();
            if (*count == 0) return total;
            total += *count;
        }
    }

    /** The queue of the records that a group's workers gave up on. Headers give each record's origin and last error. */
    Topic dead_letters(std::string_view group) const { return Topic(store_, name_ + ".dead." + std::string(group), warnings_); }
    /** Puts a group's dead letters back for its workers, and returns their number. */
    Result<std::uint64_t> requeue(std::string_view group, const CallOptions &options = {}) const {
        const klog_call call = options.raw();
        return detail::call_for(std::uint64_t{0}, [&](auto... output) {
            return klog_store_requeue(store_, name_.data(), name_.size(), group.data(), group.size(), &call, output...);
        });
    }
    /** Deletes a group, so that a queue no longer keeps records for it. Its dead letters stay. */
    Result<void> delete_group(std::string_view group, const CallOptions &options = {}) const {
        return detail::call_with(options, [&](auto... rest) {
            return klog_store_delete_group(store_, name_.data(), name_.size(), group.data(), group.size(), rest...);
        });
    }

    /** Lists up to limit jobs. Pass a page's next as after to continue. */
    Result<JobPage> list_jobs(const JobFilter &filter = {}, const std::string &after = {}, std::uint32_t limit = 100,
                              const CallOptions &options = {}) const {
        if (auto valid = detail::check_terminable(filter, after); !valid) return valid.error();
        const klog_job_filter raw = filter.raw();
        const klog_call call = options.raw();
        auto lines = detail::call_for_text([&](auto... output) {
            return klog_store_list_jobs(store_, name_.data(), name_.size(), &raw, after.c_str(), limit, &call, output...);
        });
        if (!lines) return lines.error();
        return detail::parse_jobs(*lines);
    }
    /** Makes the selected jobs due now, and returns their number. See klog_store_retry_jobs. */
    Result<std::uint64_t> retry_jobs(const JobFilter &filter, const CallOptions &options = {}) const {
        return change_jobs(klog_store_retry_jobs, filter, options);
    }
    /** Finishes the selected jobs without running them, and returns their number. See klog_store_discard_jobs. */
    Result<std::uint64_t> discard_jobs(const JobFilter &filter, const CallOptions &options = {}) const {
        return change_jobs(klog_store_discard_jobs, filter, options);
    }
    /** Durably stops the deliveries to a group. Its members can still answer the records that they have. */
    Result<void> pause_group(std::string_view group, const CallOptions &options = {}) const { return pause(group, 1, options); }
    Result<void> resume_group(std::string_view group, const CallOptions &options = {}) const { return pause(group, 0, options); }
    /** Renames a group that has no members, with its offsets, jobs and dead letters. */
    Result<void> rename_group(std::string_view group, std::string_view to, const CallOptions &options = {}) const {
        return detail::call_with(options, [&](auto... rest) {
            return klog_store_rename_group(store_, name_.data(), name_.size(), group.data(), group.size(), to.data(), to.size(),
                                           rest...);
        });
    }

private:
    friend class Store;
    friend class Tx;

    Result<std::uint64_t> change_jobs(decltype(&klog_store_retry_jobs) change, const JobFilter &filter,
                                      const CallOptions &options) const {
        if (auto valid = detail::check_terminable(filter); !valid) return valid.error();
        const klog_job_filter raw = filter.raw();
        const klog_call call = options.raw();
        return detail::call_for(std::uint64_t{0}, [&](auto... output) {
            return detail::sparing_own_job([&] { return change(store_, name_.data(), name_.size(), &raw, &call, output...); });
        });
    }
    Result<void> pause(std::string_view group, std::uint32_t paused, const CallOptions &options) const {
        return detail::call_with(options, [&](auto... rest) {
            return klog_store_pause_group(store_, name_.data(), name_.size(), group.data(), group.size(), paused, rest...);
        });
    }

    Topic(klog_store store, std::string topic, std::shared_ptr<detail::WarningSink> warnings) noexcept
        : store_(store), name_(std::move(topic)), warnings_(std::move(warnings)) {}

    klog_store store_{};
    std::string name_;
    /** Null without a logger. */
    std::shared_ptr<detail::WarningSink> warnings_;
};

/** Collects the gets, sends and acknowledgements of Store::update, which fails if any of them does. Not thread-safe. */
class Tx {
public:
    /** As Topic::get, and sees the transaction's own sends. */
    Result<std::optional<Message>> get(const Topic &topic, std::string_view key) {
        if (!accepts(topic.store_)) return state_.error();
        auto found = detail::look_up(store_, options_, [&](auto... rest) {
            return klog_txn_get(txn_.raw(), topic.name_.data(), topic.name_.size(), detail::chars(key), key.size(), rest...);
        });
        if (!found) state_ = found.error();
        return found;
    }
    /** As Topic::read_key, without the transaction's own sends. If the key gets another record, the body runs again. */
    Result<std::vector<Message>> read_key(const Topic &topic, std::string_view key, std::int64_t start = 0,
                                          std::size_t limit = no_limit) {
        return read_records(topic, key, start, limit, options_);
    }
    /** As Topic::read_key_reverse, with the condition of read_key. */
    Result<std::vector<Message>> read_key_reverse(const Topic &topic, std::string_view key, std::int64_t before, std::size_t limit) {
        return read_records(topic, key, before, limit, detail::reversed(options_));
    }
    void send(const Topic &topic, NullableBytes key, NullableBytes value) {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        add(topic.store_,
            [&](klog_error *err) { return klog_txn_send(txn_.raw(), topic.name_.data(), topic.name_.size(), &record, 1, err); });
    }
    void send(const Topic &topic, const Batch &batch) {
        const bytes_view packed = batch.packed();
        add(topic.store_, [&](klog_error *err) {
            return klog_txn_send_packed(txn_.raw(), topic.name_.data(), topic.name_.size(), packed.data(), packed.size(), err);
        });
    }
    /** As Topic::send_unique. The commit decides whether the record is stored. */
    void send_unique(const Topic &topic, NullableBytes key, NullableBytes value) {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        add(topic.store_,
            [&](klog_error *err) { return klog_txn_send_unique(txn_.raw(), topic.name_.data(), topic.name_.size(), &record, err); });
    }
    void send_unique(const Topic &topic, const Batch &batch) {
        const bytes_view packed = batch.packed();
        add(topic.store_, [&](klog_error *err) {
            return klog_txn_send_unique_packed(txn_.raw(), topic.name_.data(), topic.name_.size(), packed.data(), packed.size(), err);
        });
    }
    /** As Topic::send_later. If the value no longer holds at the commit, the body runs again. */
    Result<bool> send_later(const Topic &topic, NullableBytes key, NullableBytes value, const When &when,
                            const std::string &id = {}) {
        const klog_record record = detail::plain_record(key, value, KLOG_TIMESTAMP_NOW);
        return add_timer(topic, when, id, [&](auto... rest) {
            return klog_txn_send_later(txn_.raw(), topic.name_.data(), topic.name_.size(), &record, rest...);
        });
    }
    Result<bool> send_later(const Topic &topic, const Batch &batch, const When &when, const std::string &id = {}) {
        const bytes_view packed = batch.packed();
        return add_timer(topic, when, id, [&](auto... rest) {
            return klog_txn_send_later_packed(txn_.raw(), topic.name_.data(), topic.name_.size(), packed.data(), packed.size(), rest...);
        });
    }
    /** As Topic::cancel_send. If the send is made before the commit, the body runs again. */
    Result<bool> cancel_send(const Topic &topic, std::string_view id) {
        if (!accepts(topic.store_)) return state_.error();
        return noted(detail::ask(options_, [&](auto... rest) {
            return klog_txn_cancel_send(txn_.raw(), topic.name_.data(), topic.name_.size(), detail::chars(id), id.size(), rest...);
        }));
    }
    /** The update fails with KLOG_ERR_NOT_HELD if the record is finished or no longer held. */
    void ack(const Message &message) {
        add(message.store_, [&](klog_error *err) { return klog_txn_ack(txn_.raw(), &message.delivery(), err); });
    }

private:
    friend class Store;

    Tx(klog_store store, klog_txn txn, const CallOptions &options) noexcept : store_(store), txn_(txn), options_(options) {}

    Result<std::vector<Message>> read_records(const Topic &topic, std::string_view key, std::int64_t start, std::size_t limit,
                                              const CallOptions &options) {
        if (!accepts(topic.store_)) return state_.error();
        auto records = detail::collect_pages(store_, limit, options, [&](const Message *last, auto... rest) {
            const std::int64_t from = detail::resume_at(start, last, options);
            return klog_txn_read_key(txn_.raw(), topic.name_.data(), topic.name_.size(), detail::chars(key), key.size(), from,
                                     rest...);
        });
        if (!records) state_ = records.error();
        return records;
    }
    bool accepts(klog_store store) {
        if (store.id != store_.id) {
            state_ = detail::invalid_argument("the topic or message belongs to another Store than the transaction");
        }
        return state_.has_value();
    }
    template <class F>
    void add(klog_store store, F &&f) {
        if (accepts(store)) state_ = detail::call(f);
    }
    template <class F>
    Result<bool> add_timer(const Topic &topic, const When &when, const std::string &id, F &&f) {
        if (!accepts(topic.store_)) return state_.error();
        return noted(when.send(id, options_, f));
    }
    /** Makes a failure that of the transaction. */
    Result<bool> noted(Result<bool> answer) {
        if (!answer) state_ = answer.error();
        return answer;
    }
    Result<void> commit(std::uint32_t flags) {
        return detail::call_with(options_, [&](auto... rest) { return klog_txn_commit(txn_.raw(), flags, rest...); });
    }

    /** A failure may rest on outdated values, so its gets are checked too. */
    template <class Body>
    Result<void> run(Body &body) {
        for (;;) {
            Result<void> ran = state_ = {};
#if defined(__cpp_exceptions)
            try {
                ran = detail::result_of(body, *this);
            } catch (...) {
                if (commit(KLOG_TXN_DISCARD).status() == KLOG_ERR_KEY_MISMATCH) continue;
                throw;
            }
#else
            ran = detail::result_of(body, *this);
#endif
            if (ran) ran = state_;
            auto committed = commit(ran ? 0U : KLOG_TXN_DISCARD);
            if (committed.status() != KLOG_ERR_KEY_MISMATCH) return ran ? committed : ran;
        }
    }

    klog_store store_;
    detail::Handle<klog_txn, klog_txn_close> txn_;
    CallOptions options_;
    Result<void> state_;
};

/** A directory of durable queues, rings, histories and tables. Several processes may open it at once. Thread-safe. */
class Store : public detail::Handle<klog_store, detail::close_store> {
public:
    using Handle::Handle;
    Store() noexcept = default;
    Store(Store &&) noexcept = default;
    Store &operator=(Store &&other) noexcept {
        if (this == &other) return *this;
        close_if_logging();
        warnings_ = std::move(other.warnings_);
        Handle::operator=(std::move(other));
        return *this;
    }
    ~Store() { close_if_logging(); }

    /** Opens a store, which is created and recovered as necessary. Warnings go to standard error. */
    static Result<Store> open(const std::filesystem::path &dir, const StoreOptions &options = {},
                              const CallOptions &waiting = {}) {
        auto opts = klog_init<klog_store_options>();
        opts.flags = options.flags;
        opts.max_bytes = options.max_bytes;
        klog_store store{};
        auto opened = detail::call_with(waiting, [&](const klog_call *call, klog_error *err) {
            const klog_status abi = klog_abi_check(KLOG_ABI, KLOG_LAYOUT_HASH, err);
            return abi != KLOG_OK ? abi : klog_store_open(dir.c_str(), dir.native().size(), &opts, call, &store, err);
        });
        if (!opened) return opened.error();
        return Store(store);
    }
    /**
     * The same, and the warnings of the store go to logger. A thread calls it, until the store is closed or destroyed.
     * That thread takes all events, so KLOG_STORE_EVENTS is refused; do not use events, fd or KLOG_CALL_NOTIFY.
     */
    static Result<Store> open(const std::filesystem::path &dir, StoreOptions options, const CallOptions &waiting, Logger logger) {
        if (!logger) return open(dir, options, waiting);
        if ((options.flags & KLOG_STORE_EVENTS) != 0) return detail::invalid_argument("pass either a logger or KLOG_STORE_EVENTS");
        auto stop = Cancel::create();
        if (!stop) return stop.error();
        options.flags |= KLOG_STORE_EVENTS;
        auto store = open(dir, options, waiting);
        if (!store) return store;
        const auto started = detail::guarded([&] {
            store->warnings_ = std::make_unique<detail::WarningThread>(store->raw(), std::move(*stop), std::move(logger));
            return Result<void>();
        });
        if (!started) return started.error();
        return store;
    }

    /** Creates a topic of a KLOG_TOPIC_ kind, or changes what options states. Call it at each start. See klog_store_declare. */
    Result<Topic> topic(std::string_view name, std::uint32_t kind, const TopicOptions &options = {},
                        const CallOptions &waiting = {}) const {
        if (auto valid = detail::check_terminable("a topic's config", {options.config}); !valid) return valid.error();
        std::string groups;
        for (const std::string &group : options.groups) {
            if (group.empty() || group.find_first_of({',', '\0'}) != std::string::npos) {
                return detail::invalid_argument("invalid group name \"" + group + "\"");
            }
            groups.append(groups.empty() ? "" : ",").append(group);
        }
        auto opts = klog_init<klog_topic_options>();
        opts.partitions = options.partitions;
        opts.max_bytes = options.max_bytes;
        opts.max_age_ms = options.max_age.count();
        opts.groups = groups.c_str();
        opts.config = options.config.c_str();
        auto declared = detail::call_with(
            waiting, [&](auto... rest) { return klog_store_declare(raw(), name.data(), name.size(), kind, &opts, rest...); });
        if (!declared) return declared.error();
        return Topic(raw(), std::string(name), warnings_ ? warnings_->sink() : nullptr);
    }
    /** Deletes a topic with its records, groups and dead letters. */
    Result<void> delete_topic(std::string_view name, const CallOptions &options = {}) const {
        return detail::call_with(options,
                                 [&](auto... rest) { return klog_store_delete_topic(raw(), name.data(), name.size(), rest...); });
    }

    /**
     * Calls body(Tx &), and stores what it sends and acknowledges as one atomic write. If a key that it got has changed
     * meanwhile, it runs again, so it should have no other effects. It returns void or Result<void>. After an error or
     * exception nothing is stored.
     */
    template <class Body>
    Result<void> update(Body &&body, const CallOptions &options = {}) const {
        auto txn = detail::call_for(klog_txn{}, [&](auto... output) { return klog_txn_begin(raw(), output...); });
        if (!txn) return txn.error();
        return Tx(raw(), *txn, options).run(body);
    }
    /**
     * As update, and returns the positions of the sends, in the order sent. A send for later has none, and a dropped unique send
     * has the offset -1.
     */
    template <class Body>
    Result<std::vector<klog_position>> update_with_positions(Body &&body, const CallOptions &options = {}) const {
        auto txn = detail::call_for(klog_txn{}, [&](auto... output) { return klog_txn_begin(raw(), output...); });
        if (!txn) return txn.error();
        Tx tx(raw(), *txn, options);
        if (auto stored = tx.run(body); !stored) return stored.error();
        return detail::call_for_positions([&](auto... output) { return klog_txn_positions(*txn, output...); });
    }

    /** Lists the topics with their sizes, and their groups with their lag. */
    Result<StoreStatus> status(const CallOptions &options = {}) const {
        auto detailed = detailed_status(options);
        if (!detailed) return detailed.error();
        return StoreStatus(std::move(*detailed));
    }
    /** The same, and also returns how full the store is and the job counters of each group. */
    Result<DetailedStatus> detailed_status(const CallOptions &options = {}) const {
        const klog_call call = options.raw();
        auto lines = detail::call_for_text([&](auto... output) { return klog_store_status(raw(), &call, output...); });
        if (!lines) return lines.error();
        return detail::parse_detailed_status(*lines);
    }
    /** Returns OpenMetrics text. */
    Result<std::string> metrics(const CallOptions &options = {}) const {
        const klog_call call = options.raw();
        return detail::call_for_text([&](auto... output) { return klog_store_metrics(raw(), &call, output...); });
    }
    /** Copies the store, or brings an earlier backup up to date. flags are KLOG_BACKUP_ bits. */
    Result<void> backup(const std::filesystem::path &target, std::uint32_t flags = 0, const CallOptions &options = {}) const {
        return detail::call_with(
            options, [&](auto... rest) { return klog_store_backup(raw(), target.c_str(), target.native().size(), flags, rest...); });
    }
    /** Checks every file. Returns KLOG_ERR_CORRUPT_MESSAGE with the first corruption. */
    Result<void> verify(const CallOptions &options = {}) const {
        return detail::call_with(options, [&](auto... rest) { return klog_store_verify(raw(), rest...); });
    }

    /** With KLOG_STORE_EVENTS, waits for warnings and notifications. See klog_store_events. */
    Result<std::string> events(const CallOptions &options = {}) const {
        const klog_call call = options.raw();
        return detail::call_for_text([&](auto... output) { return klog_store_events(raw(), &call, output...); });
    }
    /** Ends a wait for which Topic::wait_for_key has returned KLOG_ERR_WOULD_BLOCK. See klog_store_end_wait. */
    Result<void> end_wait(std::uint64_t wait_id) const {
        return detail::call([&](klog_error *err) { return klog_store_end_wait(raw(), wait_id, err); });
    }
    /** A descriptor that is readable while there are events. The store owns it. */
    Result<std::int32_t> fd() const {
        return detail::call_for(std::int32_t{-1}, [&](auto... output) { return klog_store_fd(raw(), output...); });
    }

    /** Closes the store. Waiting calls of its topics and subscriptions return KLOG_ERR_CLOSED. */
    Result<void> close() {
        if (warnings_) warnings_->stop();
        auto closed = detail::call([&](klog_error *err) { return klog_store_close(release(), err); });
        if (warnings_) warnings_->finish();
        return closed;
    }

private:
    /** The base class would close the handle only after waiting for the logger, which may itself wait for the store. */
    void close_if_logging() noexcept {
        if (warnings_ && *this) static_cast<void>(close());
    }

    /** Null without a logger. */
    std::unique_ptr<detail::WarningThread> warnings_;
};

} // namespace v0
} // namespace klog

#endif /* KLOG_STORE_HPP */
