/* The cases that all bindings share, from tests/data/store-*.txt. Usage: store_tables DIR TABLE... */
#include "klog.hpp"

#include <fstream>
#include <functional>
#include <future>
#include <iostream>
#include <sstream>

#include "store_check.hpp"

namespace {

using namespace std::literals;
using Action = std::function<void()>;
using Call = std::function<std::string()>;
using Calls = std::map<std::string, Call>;
using Handler = std::function<klog::Result<void>(const klog::Message &)>;
using klog::When;

template <class T>
std::string result(const klog::Result<T> &done) {
    switch (done.status()) {
    case KLOG_OK:
        if constexpr (std::is_same_v<T, std::optional<klog::Message>>) return *done ? "ok" : "none";
        return "ok";
    case KLOG_ERR_INVALID_ARGUMENT:
    case KLOG_ERR_INVALID_TOPIC_EXCEPTION: return "invalid";
    case KLOG_ERR_CLOSED:
    case KLOG_ERR_NULL_HANDLE:
    case KLOG_ERR_STALE_HANDLE: return "closed";
    case KLOG_ERR_LOG_FULL: return "full";
    case KLOG_ERR_TIMED_OUT: return "timed-out";
    case KLOG_ERR_CANCELLED: return "cancelled";
    default: return done.error().what();
    }
}

/* Runs action while call waits. The result is the same if the call has not begun by then. */
std::string during(const Call &call, const Action &action) {
    auto waiting = std::async(std::launch::async, call);
    waiting.wait_for(50ms);
    action();
    return waiting.get();
}

class Cases {
public:
    explicit Cases(const std::filesystem::path &dir) : store_(must(klog::Store::open(dir, {KLOG_STORE_EVENTS}))) {}

    std::string run(const std::string &name) {
        Calls all = arguments();
        all.merge(texts());
        all.merge(waits());
        all.merge(shutdown());
        return all.at(name)();
    }

private:
    Calls arguments() {
        return {
            {"negative-delay", [this] { return later(When::after(-5s)); }},
            {"past-time", [this] { return later(When::at(std::chrono::system_clock::now() - 5s)); }},
            {"negative-interval", [this] { return later(When::every(-5s)); }},
            {"zero-interval", [this] { return later(When::every(0s)); }},
            {"empty-id", [this] { return later(When::after(1h), ""); }},
            {"negative-postponement", [this] { return result(present(with_record(KLOG_SUBSCRIBE_WORK).receive()).postpone(-5s)); }},
            {"negative-retry-delay", [this] { return worker(1, {-5s}, 1h); }},
            {"no-retry-delays", [this] { return worker(1, {}, 1h); }},
            {"negative-time-limit", [this] { return worker(1, {1s}, -5s); }},
            {"zero-time-limit", [this] { return worker(1, {1s}, 0s); }},
            {"zero-attempts", [this] { return worker(0, {1s}, 1h); }},
            {"empty-group", [this] { return result(jobs_.subscribe("")); }},
            {"zero-partitions", [this] { return declare({0}); }},
            {"negative-max-age", [this] { return declare({1, 0, -5s}); }},
            {"zero-workers", [this] { return result(jobs_.work("g", 0, [](const klog::Message &) {})); }},
            {"zero-batch", [this] { return result(subscribed().receive_many(0)); }},
            {"zero-page", [this] { return result(jobs_.list_jobs({}, "", 0)); }},
        };
    }

    Calls texts() {
        return {
            {"nul-in-id", [this] { return later(When::after(1h), "a\0x"s); }},
            {"nul-in-cron", [this] { return later(When::cron("0 7 * * *\0x"s)); }},
            {"nul-in-zone", [this] { return later(When::cron("0 7 * * *", "UTC\0x"s)); }},
            {"nul-in-cancelled-id", [this] { return result(jobs_.cancel_send("a\0x"s)); }},
            {"nul-in-filter-id", [this] { return result(jobs_.discard_jobs({"", KLOG_JOBS_ANY, std::nullopt, "a\0x"s})); }},
            {"nul-in-filter-group",
             [this] {
                 subscribed();
                 return result(jobs_.list_jobs({"g\0x"s}));
             }},
            {"nul-in-page",
             [this] {
                 CHECK(later(When::after(1h), "a") == "ok" && later(When::after(1h), "b") == "ok");
                 return result(jobs_.list_jobs({}, must(jobs_.list_jobs({}, "", 1)).next + "\0x"s));
             }},
            {"nul-in-topic", [this] { return result(store_.topic("jobs\0x"s, KLOG_TOPIC_QUEUE)); }},
            {"nul-in-group", [this] { return declare({1, 0, {}, {"g\0x"s}}); }},
            {"nul-in-config", [this] { return declare({1, 0, {}, {}, "max.message.bytes=1000\0x"s}); }},
        };
    }

    Calls waits() {
        const Action cancel = [this] { stop_.fire(); };
        const Action drain = [this] {
            const auto from = must(must(store_.topic("full", KLOG_TOPIC_QUEUE)).subscribe("slow", {KLOG_SUBSCRIBE_STOP_AT_END}));
            while (const auto message = must(from.receive())) must(message->ack());
        };
        return {
            {"receive-timeout", [this] { return result(subscribed().receive({20ms})); }},
            {"receive-negative-timeout", [this] { return result(subscribed().receive({-5s})); }},
            {"receive-at-end", [this] { return result(subscribed(KLOG_SUBSCRIBE_STOP_AT_END).receive()); }},
            {"receive-cancelled", [this, cancel] { return during(receiving(), cancel); }},
            {"receive-zero-timeout", [this] { return result(with_record().receive({0ms})); }},
            {"receive-woken", [this] { return during(receiving(), [this] { must(jobs_.send("k", "v")); }); }},
            {"send-timeout", [this] { return result(full_queue().send("k", large_, {20ms})); }},
            {"send-cancelled", [this, cancel] { return during(sending(), cancel); }},
            {"send-woken", [this, drain] { return during(sending(), drain); }},
            {"time-limit-during-send",
             [this] {
                 std::atomic<bool> has_run{false};
                 const Handler send_once = [&, full = full_queue()](const klog::Message &job) -> klog::Result<void> {
                     if (has_run.exchange(true)) return {};
                     const auto sent = full.send("k", large_);
                     return sent ? job.reject("the send was stored") : sent.error();
                 };
                 return work(send_once, KLOG_SUBSCRIBE_STOP_AT_END, 1s);
             }},
        };
    }

    Calls shutdown() {
        const Action close = [this] { must(store_.close()); };
        const Handler succeed = [](const klog::Message &) { return klog::Result<void>(); };
        const auto stop_then = [this](const Handler &end) -> Call {
            return [this, end] {
                return work([&](const klog::Message &job) {
                    stop_.fire();
                    return end(job);
                });
            };
        };
        const auto after = [](const Action &action, const Call &call) -> Call {
            return [action, call] {
                action();
                return call();
            };
        };
        return {
            {"close-twice", after(close, [this] { return result(store_.close()); })},
            {"send-after-close", after(close, [this] { return result(jobs_.send("k", "v")); })},
            {"close-during-receive", [this, close] { return during(receiving(), close); }},
            {"close-during-send", [this, close] { return during(sending(), close); }},
            {"close-during-work", [this, close, succeed] { return during([&] { return result(jobs_.work("g", 1, succeed)); }, close); }},
            {"unsubscribe-during-receive", [this] { return during(receiving(), [this] { must(from_.close()); }); }},
            {"ack-after-unsubscribe",
             [this] {
                 const auto message = present(with_record().receive());
                 must(from_.close());
                 return result(message.ack());
             }},
            {"stop-before-work", after([this] { stop_.fire(); }, [this, succeed] { return work(succeed); })},
            {"stop-then-return", stop_then(succeed)},
            {"stop-then-fail", stop_then([](const klog::Message &) { return klog::Error(KLOG_ERR_BUSY); })},
            {"stop-then-reject", stop_then([](const klog::Message &job) { return job.reject(""); })},
            {"stop-during-send",
             [this] {
                 const Handler send = [this, full = full_queue()](const klog::Message &) -> klog::Result<void> {
                     const auto sent = full.send("k", large_, {-1ms, &stop_});
                     return sent ? klog::Result<void>() : sent.error();
                 };
                 return during([&] { return work(send); }, [this] { stop_.fire(); });
             }},
        };
    }

    std::string later(const When &when, const std::string &id = "a") { return result(jobs_.send_later("k", "v", when, id)); }
    std::string declare(const klog::TopicOptions &options) { return result(store_.topic("jobs", KLOG_TOPIC_QUEUE, options)); }
    std::string worker(std::uint32_t attempts, const std::vector<std::chrono::milliseconds> &delays, std::chrono::milliseconds limit) {
        return result(jobs_.subscribe("g", {KLOG_SUBSCRIBE_WORK, KLOG_START_EARLIEST, 0, attempts, delays, limit}));
    }

    klog::Subscription &subscribed(std::uint32_t flags = 0) { return from_ = must(jobs_.subscribe("g", {flags})); }
    klog::Subscription &with_record(std::uint32_t flags = 0) {
        must(jobs_.send("k", "v"));
        return subscribed(flags);
    }
    klog::Topic full_queue() {
        auto full = must(store_.topic("full", KLOG_TOPIC_QUEUE, {0, 1 << 20, {}, {"slow"}}));
        while (full.send("k", std::string(20000, 'x'), {0ms})) {}
        return full;
    }

    /* Returns a call that waits for a record. It has a handle of its own, because a close changes from_. */
    Call receiving() {
        return [this, handle = subscribed().raw(), store = store_.raw()] {
            klog::Subscription from(store, handle);
            const auto received = from.receive({-1ms, &stop_});
            static_cast<void>(from.release());
            return result(received);
        };
    }
    /* Returns a call that waits for space. */
    Call sending() {
        return [this, full = full_queue()] { return result(full.send("k", large_, {-1ms, &stop_})); };
    }

    std::string work(const Handler &handler, std::uint32_t flags = 0, std::chrono::milliseconds time_limit = {}) {
        must(with_record(KLOG_SUBSCRIBE_WORK).close());
        const auto worked = jobs_.work("g", 1, handler, {flags, KLOG_START_EARLIEST, 0, 1, {}, time_limit}, &stop_);
        if (!worked) return result(worked);
        const auto left = must(jobs_.list_jobs({"g"})).jobs;
        if (left.empty()) return "finished";
        return left[0].state == "delayed" ? "waiting" : left[0].state;
    }

    klog::Store store_;
    klog::Topic jobs_ = must(store_.topic("jobs", KLOG_TOPIC_QUEUE));
    klog::Subscription from_;
    klog::Cancel stop_ = must(klog::Cancel::create());
    /* More than a full queue leaves to a handler. */
    std::string large_ = std::string(80000, 'x');
};

/* The store that store-writes.txt describes. */
class FilledStore {
public:
    explicit FilledStore(const std::filesystem::path &dir) : store_(must(klog::Store::open(dir, {KLOG_STORE_EVENTS, 4 << 20}))) {
        must(jobs_.send(std::nullopt, "v"));
        must(out_.send_later(std::nullopt, "v", When::after(1h), "old"));
        const auto backlog = must(store_.topic("backlog", KLOG_TOPIC_QUEUE, {0, 0, {}, {"g"}}));
        for (int i = 0; i < 3; ++i) must(backlog.send(std::nullopt, std::string(200000, 'x')));
        int key = 0;
        for (const std::size_t size : {200000U, 20000U, 2000U}) {
            while (state_.send(std::to_string(key++), std::string(size, 'x'), {0ms})) {}
        }
    }

    /* Returns whether each write of the table has the result in the column of a place. */
    bool passes(const char *table, const std::string &place, int column) const {
        const auto marked = [&](const klog::Message &job) {
            const auto scope = job.handling();
            return write_all(table, column, job);
        };
        const auto after_mark = [&](const klog::Message &job) {
            static_cast<void>(job.handling());
            return write_all(table, column, job);
        };
        if (place == "sender" || place == "loop") {
            const auto from = must(jobs_.subscribe("g", {KLOG_SUBSCRIBE_WORK}));
            const auto job = present(from.receive());
            return place == "loop" ? marked(job) : after_mark(job);
        }
        bool has_passed = false;
        const Handler handler = [&](const klog::Message &job) {
            has_passed = place == "pool" ? std::async(std::launch::async, marked, job).get() : after_mark(job);
            return klog::Result<void>();
        };
        must(jobs_.work("g", 1, handler, {KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 1}));
        return has_passed;
    }

private:
    bool write_all(const char *table, int column, const klog::Message &job) const {
        std::ifstream lines(table);
        for (std::string line; std::getline(lines, line);) {
            if (line.empty() || line[0] == '#') continue;
            std::istringstream words(line);
            std::string kind, expected;
            words >> kind;
            for (int i = 0; i < column; ++i) words >> expected;
            if (const std::string found = write(kind, job); found != expected) {
                std::cerr << kind << ", column " << column << ": " << found << ", expected " << expected << '\n';
                return false;
            }
        }
        return true;
    }

    std::string write(const std::string &kind, const klog::Message &job) const {
        const std::string value(5000, 'x');
        klog::Batch two;
        for (int i = 0; i < 2; ++i) two.add(klog::bytes(kind), klog::bytes(value));
        const auto update = [this](const std::function<void(klog::Tx &)> &body) -> Call {
            return [this, body] { return result(store_.update(body, {0ms})); };
        };
        const Calls writes = {
            {"send", [&] { return result(out_.send(kind, value, {0ms})); }},
            {"send-batch", [&] { return result(out_.send(two, {0ms})); }},
            {"send-unique", [&] { return result(out_.send_unique(kind, value, {0ms})); }},
            {"send-later", [&] { return result(out_.send_later(kind, value, When::after(1h), kind, {0ms})); }},
            {"schedule", [&] { return result(out_.send_later(kind, value, When::every(1h), kind, {0ms})); }},
            {"put", [&] { return result(state_.send(kind, value, {0ms})); }},
            {"delete", [&] { return result(state_.send("0", std::nullopt, {0ms})); }},
            {"cancel-send", [&] { return result(out_.cancel_send("old", {0ms})); }},
            {"tx-send", update([&](klog::Tx &tx) { tx.send(out_, kind, value); })},
            {"tx-send-unique", update([&](klog::Tx &tx) { tx.send_unique(out_, kind, value); })},
            {"tx-send-later", update([&](klog::Tx &tx) { must(tx.send_later(out_, kind, value, When::after(1h), kind)); })},
            {"tx-put", update([&](klog::Tx &tx) { tx.send(state_, kind, value); })},
            {"tx-send-ack", update([&](klog::Tx &tx) {
                 tx.send(out_, kind, value);
                 tx.ack(job);
             })},
        };
        return writes.at(kind)();
    }

    klog::Store store_;
    klog::Topic jobs_ = must(store_.topic("jobs", KLOG_TOPIC_QUEUE, {0, 0, {}, {"g"}}));
    klog::Topic out_ = must(store_.topic("out", KLOG_TOPIC_QUEUE, {0, 0, {}, {"g"}}));
    klog::Topic state_ = must(store_.topic("state", KLOG_TOPIC_TABLE));
};

/* Returns whether the case of a line has its result. */
bool passes(const std::filesystem::path &dir, const std::string &line) {
    std::istringstream words(line);
    std::string name, expected;
    words >> name >> expected;
    for (std::string difference; words >> difference;) {
        if (difference.rfind("cpp=", 0) == 0) expected = difference.substr(4);
    }
    const std::string found = Cases(dir / name).run(name);
    if (found != expected) std::cerr << name << ": " << found << ", expected " << expected << '\n';
    return found == expected;
}

} // namespace

int main(int argc, char **argv) { // NOLINT(bugprone-exception-escape): an exception fails the test
    CHECK(argc > 2);
    int failed = 0;
    for (int table = 2; table < argc; ++table) {
        std::ifstream lines(argv[table]);
        CHECK(lines.is_open());
        if (std::filesystem::path(argv[table]).stem() == "store-writes") {
            int column = 0;
            for (const char *place : {"sender", "handler", "pool", "loop"}) {
                if (!FilledStore(std::filesystem::path(argv[1]) / place).passes(argv[table], place, ++column)) ++failed;
            }
            continue;
        }
        for (std::string line; std::getline(lines, line);) {
            if (!line.empty() && line[0] != '#' && !passes(argv[1], line)) ++failed;
        }
    }
    return failed == 0 ? 0 : 1;
}
