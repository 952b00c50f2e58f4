/* What the C++ header adds to the store, with and without exceptions. Usage: store DIR OUTCOMES */
#include "klog.hpp"

#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>
#include <future>
#include <set>
#include <stdexcept>

#include "store_check.hpp"

namespace {

using namespace std::chrono_literals;
using Attempts = std::map<std::string, std::string>;
using std::filesystem::path;

klog::Topic queue(const klog::Store &store, const char *name, std::initializer_list<const char *> values) {
    auto topic = must(store.topic(name, KLOG_TOPIC_QUEUE));
    for (const char *value : values) must(topic.send(std::nullopt, value));
    return topic;
}

void messages_own_every_field(const klog::Store &store) {
    auto topic = must(store.topic("fields", KLOG_TOPIC_HISTORY));
    const std::string large(70000, 'x');
    klog::Batch batch;
    batch.add("k", large, 5, {{"a", "b"}, {"null", std::nullopt}});
    batch.add("", std::nullopt, 6);
    CHECK(must(topic.send(batch))[1].offset == 1);
    auto from = must(topic.subscribe("g"));
    const auto first = present(from.receive()), second = present(from.receive());
    CHECK(!must(from.receive({1ms})));
    must(from.close());
    CHECK(first.key_text() == "k" && first.value_text() == large && first.timestamp_ms() == 5);
    CHECK(first.headers().size() == 2 && first.headers()[1].key() == "null" && !first.headers()[1].value());
    CHECK(klog::text(first.headers()[0].value().value_or(klog::bytes_view())) == "b");
    CHECK(second.key() && second.key_text().empty() && !second.value());
    const auto &temporary = **topic.get("k");
    CHECK(!must(topic.get("absent")) && temporary.value_text() == large);
    CHECK(present(must(topic.subscribe("", {0, KLOG_START_TIME, 6})).receive()).offset() == 1);
}

void a_backup_keeps_the_settings(const klog::Store &store, const path &target) {
    auto topic = must(store.topic("set", KLOG_TOPIC_QUEUE, {2, 8 << 20, 1h, {"g", "h"}, "max.message.bytes=1000"}));
    CHECK(topic.send("k", std::string(2000, 'x')).status() == KLOG_ERR_MESSAGE_TOO_LARGE);
    CHECK(store.topic("set", KLOG_TOPIC_QUEUE, {0, 0, {}, {"a,b"}}).status() == KLOG_ERR_INVALID_ARGUMENT);
    must(topic.send("k", "v"));
    must(topic.delete_group("h"));
    must(store.verify());
    CHECK(must(store.metrics()).find("# EOF") != std::string::npos);
    must(store.backup(target));
    must(store.delete_topic("set"));
    CHECK(must(store.status()).topics.count("set") == 0);
    auto backup = must(klog::Store::open(target));
    CHECK(backup.update([&](klog::Tx &tx) { tx.send(topic, "k", "v"); }).status() == KLOG_ERR_INVALID_ARGUMENT);
    auto status = must(backup.status());
    auto &of = status.topics["set"];
    CHECK(must(store.status()).max_bytes == 64 << 20 && status.owner_pid == getpid());
    CHECK(of.kind == "queue" && of.partitions == 2 && of.records == 1 && of.max_bytes == 8 << 20 && of.max_age_ms == 3600000);
    CHECK(of.error.empty() && of.groups.size() == 1 && of.groups["g"].lag == 1 && of.groups["g"].blocker.empty());
}

/* Throws, where that is possible. */
klog::Result<void> fail(klog_status status) {
#if KLOG_EXCEPTIONS
    if (status == KLOG_ERR_BUG) throw std::runtime_error("broken");
    throw klog::Error(status);
#else
    return klog::Error(status);
#endif
}

void an_update_runs_again_after_a_conflict(const klog::Store &store) {
    auto table = must(store.topic("table", KLOG_TOPIC_TABLE));
    int runs = 0;
    must(store.update([&](klog::Tx &tx) -> klog::Result<void> {
        const auto old = must(tx.get(table, "k"));
        if (++runs < 3) must(table.send("k", std::to_string(runs)));
        if (!old) return fail(KLOG_ERR_BUG);
        klog::Batch batch;
        batch.add("k", "after " + std::string(old->value_text()));
        tx.send(table, batch);
        return {};
    }));
    const auto refused = store.update([&](klog::Tx &tx) {
        tx.send(table, "k", std::nullopt);
        return klog::Error(KLOG_ERR_BUSY);
    });
    CHECK(refused.status() == KLOG_ERR_BUSY && present(table.get("k")).value_text() == "after 2");
}

void work_answers_each_result(const klog::Store &store) {
    auto jobs = queue(store, "jobs", {"ok", "fail", "cancelled", "reject", "postpone", "full", "tx"});
    auto unfired = must(klog::Cancel::create());
    std::mutex mutex;
    Attempts attempts;
    const auto handler = [&](const klog::Message &job) -> klog::Result<void> {
        const std::lock_guard<std::mutex> lock(mutex);
        const std::string name(job.value_text());
        const bool first = (attempts[name] += std::to_string(job.attempt())).size() == 1;
        if (name == "fail") return fail(KLOG_ERR_BUG);
        if (name == "cancelled" && first) return fail(KLOG_ERR_CANCELLED);
        if (name == "reject") return job.reject("no route");
        if (name == "postpone" && first) return job.postpone(1ms);
        if (name == "full" && first) return fail(KLOG_ERR_LOG_FULL);
        if (name == "tx") return store.update([&](klog::Tx &tx) { tx.ack(job); });
        return {};
    };
    CHECK(jobs.work("g", 0, handler).status() == KLOG_ERR_INVALID_ARGUMENT);
    must(jobs.work("g", 4, handler, {KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 2, {1ms}}, &unfired));
    CHECK(attempts == Attempts{{"ok", "1"}, {"fail", "12"}, {"cancelled", "12"}, {"reject", "1"}, {"postpone", "11"},
                               {"full", "11"}, {"tx", "1"}});
    CHECK(!present(must(jobs.dead_letters("g").subscribe("")).receive()).headers().empty());
    CHECK(must(jobs.requeue("g")) == 2);
}

klog::Result<void> fail_wrapped(klog_status status) {
#if defined(__cpp_exceptions)
    try {
        throw klog::Error(status);
    } catch (const klog::Error &) {
        std::throw_with_nested(std::runtime_error("cannot save the order"));
    }
#else
    return klog::Error(status);
#endif
}

klog::Result<void> end_as(const std::string &name, const klog::Store &store, const klog::Message &job) {
    if (name == "return") return {};
    if (name == "fail") return fail(KLOG_ERR_BUG);
    if (name == "full") return fail(KLOG_ERR_LOG_FULL);
    if (name == "wrapped-full") return fail_wrapped(KLOG_ERR_NO_SPACE);
    if (name == "wrapped-failure") return fail_wrapped(KLOG_ERR_BUSY);
    if (name == "stray-cancellation") return fail_wrapped(KLOG_ERR_CANCELLED);
    if (name == "retry") return job.retry("");
    if (name == "reject") return job.reject("");
    if (name == "postpone") return job.postpone({});
    if (name == "transaction") return store.update([&](klog::Tx &tx) { tx.ack(job); });
#if defined(__cpp_exceptions)
    throw 1; // NOLINT(hicpp-exception-baseclass): a handler may throw anything
#else
    return klog::Error(KLOG_ERR_PANIC);
#endif
}

void each_outcome_has_the_effect_in_the_table(const klog::Store &store, const path &table, std::chrono::milliseconds time_limit) {
    auto jobs = queue(store, "outcomes", {});
    Attempts expected;
    std::ifstream lines(table);
    for (std::string name, rest; lines >> name && std::getline(lines >> std::ws, rest);) {
        if (name == "#") continue;
        expected[name] = rest;
        must(jobs.send(std::nullopt, name));
    }
    std::mutex mutex;
    Attempts runs;
    const auto handler = [&](const klog::Message &job) {
        const std::lock_guard<std::mutex> lock(mutex);
        const std::string name(job.value_text());
        const bool first = (runs[name] += std::to_string(job.attempt())).size() == 1;
        return end_as(first ? name : "return", store, job);
    };
    must(jobs.work("g", 4, handler, {KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 2, {0ms}, time_limit}));
    CHECK(!runs.empty() && runs == expected);
    std::string events;
    while (events.find("of outcomes-0 failed, so it is a dead letter") == std::string::npos) events += must(store.events({60s}));
}

void a_handler_may_use_space_that_a_full_queue_leaves(const klog::Store &store) {
    auto full = must(store.topic("full", KLOG_TOPIC_QUEUE, {0, 1 << 20, {}, {"slow"}}));
    const auto send = [&] { return full.send(std::nullopt, std::string(8000, 'x'), {0ms}).status(); };
    while (send() == KLOG_OK) {}
    klog_status sent = KLOG_ERR_BUG;
    must(queue(store, "feeding", {"a"}).work("g", 1, [&](const klog::Message &) { sent = send(); }, {KLOG_SUBSCRIBE_STOP_AT_END}));
    CHECK(sent == KLOG_OK && send() == KLOG_ERR_LOG_FULL);
}

klog::DetailedStatus status_with(const std::string &store_fields, const std::string &group_fields) {
    return klog::detail::parse_detailed_status("store\t10\t-1\t7" + store_fields + "\ntopic\tjobs\tqueue\t2\t3\t4\t5\t-1\t\n" +
                                               "group\tjobs\tg\t1\t2\t3\t4\t5\t6\t7\t" + group_fields + "\n");
}

std::vector<std::int64_t> group_metrics(const klog::DetailedStatus &status) {
    const klog::DetailedGroupStatus &group = status.topics.at("jobs").groups.at("g");
    return {group.oldest_due_ms, group.finished_jobs, group.failed_attempts, group.dead_letters};
}

void the_trailing_fields_of_the_status_are_optional() {
    CHECK(status_with("", "").full_ratio == -1 && status_with("\t-1", "").full_ratio == -1);
    CHECK(group_metrics(status_with("", "")) == std::vector<std::int64_t>{0, 0, 0, 0});
    const auto status = status_with("\t625\tlater", "\t8\t9\t10\t11\tlater");
    CHECK(status.full_ratio == 0.625 && group_metrics(status) == std::vector<std::int64_t>{8, 9, 10, 11});
    // Released programs may have structured bindings, so these must keep compiling.
    const auto &[bytes, max_bytes, owner_pid, topics] = static_cast<const klog::StoreStatus &>(status);
    const auto &[members, lag, waiting, running, delayed, dead, oldest_age_ms, blocker] = topics.at("jobs").groups.at("g");
    CHECK(owner_pid == 7 && dead == 6);
}

void the_status_counts_jobs(const path &dir) {
    const auto store = must(klog::Store::open(dir));
    const auto worker = must(queue(store, "jobs", {"good", "bad"}).subscribe("g", {KLOG_SUBSCRIBE_WORK}));
    must(present(worker.receive()).ack());
    must(present(worker.receive()).reject("bad input"));
    const auto status = must(store.detailed_status());
    CHECK(group_metrics(status) == std::vector<std::int64_t>{0, 1, 1, 1});
    CHECK(status.full_ratio >= 0 && status.full_ratio <= 1);
}

klog::Store logging_to(const path &dir, std::string &logged) {
    return must(klog::Store::open(dir, {}, {}, [&logged](std::string_view warning) {
        logged.append(warning).append("\n");
#if defined(__cpp_exceptions)
        throw std::runtime_error("a logger may fail");
#endif
    }));
}

void the_logger_has_every_warning_when_its_store_ends(const path &dir) {
    CHECK(klog::Store::open(dir, {KLOG_STORE_EVENTS}, {}, [](std::string_view) {}).status() == KLOG_ERR_INVALID_ARGUMENT);
    for (const std::string end : {"closed", "replaced", "destroyed"}) {
        std::string logged;
        {
            auto store = logging_to(dir, logged);
            const auto reject = [](const klog::Message &job) { return job.reject("no\troute"); };
            must(queue(store, end.c_str(), {"a"}).work("g", 1, reject, {KLOG_SUBSCRIBE_STOP_AT_END}));
            if (end == "closed") must(store.close());
            if (end == "replaced") store = klog::Store();
        }
        CHECK(logged == "group g: attempt 1 of the job at offset 0 of " + end + "-0 failed, so it is a dead letter: no\troute\n");
    }
}

void the_logger_of_a_work_has_each_failure_of_its_handler(const path &dir) {
    std::string of_store;
    auto store = logging_to(dir, of_store);
    // These are more failures than the store reports in a period.
    auto jobs = queue(store, "jobs", {"good", "bad", "bad", "bad", "bad", "bad", "bad"});
    const auto handler = [](const klog::Message &job) -> klog::Result<void> {
        if (job.value_text() == "good") return {};
#if defined(__cpp_exceptions)
        if (job.attempt() == 2) throw klog::Error(KLOG_ERR_BUSY);
#endif
        return klog::Error(KLOG_ERR_BUSY);
    };
    std::multiset<std::string> logged;
    const auto logger = [&logged](std::string_view text) {
        logged.emplace(text);
#if defined(__cpp_exceptions)
        throw std::runtime_error("a logger may fail");
#endif
    };
    must(jobs.work("g", 4, handler, {KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 3, {0ms}}, nullptr, logger));
    const std::string reason = klog::Error(KLOG_ERR_BUSY).what();
    CHECK(logged.size() == 18 && logged.count("group g: attempt 2 of the job at offset 6 of jobs-0 failed: " + reason) == 1);
    must(store.close());
    CHECK(of_store.find("so it is a dead letter") != std::string::npos);
}

void the_logger_of_the_store_repeats_no_line_of_a_work(const path &dir) {
    std::string of_store;
    auto store = logging_to(dir, of_store);
    const auto handler = [](const klog::Message &job) -> klog::Result<void> {
        if (job.attempt() == 1) return klog::Error(KLOG_ERR_BUSY);
#if defined(__cpp_exceptions)
        if (job.attempt() == 3) throw std::runtime_error(std::string(2000, 'x'));
        if (job.attempt() == 4) throw std::runtime_error("");
        if (job.attempt() == 5) throw std::runtime_error("two\nlines");
#endif
        return job.attempt() == 2 ? job.retry("only the store reports this") : klog::Result<void>();
    };
    std::string of_work;
    const auto logger = [&of_work](std::string_view text) { of_work += text; };
    auto jobs = queue(store, "jobs", {"a"});
    must(jobs.work("g", 1, handler, {KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 6, {0ms}}, nullptr, logger));
    must(store.close());
    CHECK(of_work.find("attempt 1 of the job") != std::string::npos);
    CHECK(of_store == "group g: attempt 2 of the job at offset 0 of jobs-0 failed: only the store reports this\n");
}

/** Runs in a child, which the logger of the store or of the work ends. */
void exit_in_a_logger(const path &dir, bool is_of_store) {
    static std::promise<void> has_worked;
    static klog::Store store;
    const klog::Logger exiting = [is_of_store](std::string_view) {
        if (is_of_store) has_worked.get_future().wait();
        std::exit(7); // NOLINT(concurrency-mt-unsafe): this is what the case tests
    };
    const klog::Logger silent = [](std::string_view) {};
    alarm(60);
    store = must(klog::Store::open(dir, {}, {}, is_of_store ? exiting : silent));
    const auto fail = [](const klog::Message &) -> klog::Result<void> { return klog::Error(KLOG_ERR_BUSY); };
    const klog::SubscribeOptions once{KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 1};
    // The second warning is still queued at the exit.
    must(queue(store, "jobs", {"a", "b"}).work("g", 1, fail, once, nullptr, is_of_store ? silent : exiting));
    has_worked.set_value();
    pause();
}

void a_logger_may_exit_beside_a_static_store(const char *program, const path &dir) {
    for (const char *role : {"exit-in-store", "exit-in-work"}) {
        const path own = dir / role;
        const pid_t child = fork();
        if (child == 0) {
            execl(program, program, own.c_str(), role, nullptr);
            _exit(1);
        }
        int status = -1;
        CHECK(waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) == 7);
    }
}

void a_close_ends_the_wait_of_a_logger_that_sends(const path &dir) {
    for (const std::string end : {"closed", "replaced", "destroyed"}) {
        std::optional<klog::Topic> alerts;
        std::promise<void> is_logging;
        std::vector<klog_status> sent;
        {
            auto store = must(klog::Store::open(dir / end, {}, {}, [&](std::string_view warning) {
                if (warning.find("dead letter") == std::string_view::npos) return;
                if (sent.empty()) is_logging.set_value();
                sent.push_back(alerts->send(std::nullopt, std::string(8000, 'x'), {20s}).status());
            }));
            alerts = must(store.topic("alerts", KLOG_TOPIC_QUEUE, {0, 1 << 20, {}, {"slow"}}));
            while (alerts->send(std::nullopt, std::string(8000, 'x'), {0ms})) {}
            const auto reject = [](const klog::Message &job) { return job.reject(""); };
            must(queue(store, "first", {"a"}).work("g", 1, reject, {KLOG_SUBSCRIBE_STOP_AT_END}));
            is_logging.get_future().wait();
            must(queue(store, "second", {"a"}).work("g", 1, reject, {KLOG_SUBSCRIBE_STOP_AT_END}));
            if (end == "closed") must(store.close());
            if (end == "replaced") store = klog::Store();
        }
        CHECK(sent.size() == 2 && sent[0] != KLOG_OK && sent[0] != KLOG_ERR_LOG_FULL && sent[1] == KLOG_ERR_STALE_HANDLE);
    }
}

void a_forked_child_replaces_a_store_that_has_a_logger(const path &dir) {
#ifdef __SANITIZE_ADDRESS__
    // The sanitizer's allocator stays locked in a child if another thread held it. The other build of this program runs the case.
    return;
#endif
    std::string logged;
    auto store = logging_to(dir, logged);
    const pid_t child = fork();
    if (child == 0) {
        alarm(20);
        // Such threads reuse the identities of the parent's.
        for (int n = 0; n < 64; ++n) std::thread(pause).detach();
        store = logging_to(dir, logged);
        _exit(store.close() ? 0 : 1);
    }
    int status = -1;
    CHECK(waitpid(child, &status, 0) == child && status == 0);
}

void a_nul_shortens_no_path_and_no_text_of_a_transaction(const klog::Store &store, const path &dir) {
    const std::string nul("\0x", 2);
    const path cut = dir.native() + nul;
    const auto is_refused = [](const auto &started) { return !started || !started->wait(); };
    std::filesystem::create_directories(dir / "from");
    CHECK(!klog::Manager::open(cut) && !klog::Store::open(cut) && !store.backup(cut));
    CHECK(is_refused(klog::Job::verify((dir / "from").native() + nul)));
    CHECK(is_refused(klog::Job::backup(dir / "from", (dir / "to").native() + nul)));
    CHECK(is_refused(klog::Job::backup(dir / "from", (dir / "to").native() + nul, 0)) && !std::filesystem::exists(dir / "to"));
    const auto topic = queue(store, "nul", {});
    const auto schedule = [&](klog::Tx &tx) { CHECK(!tx.send_later(topic, "k", "v", klog::When::cron("@daily" + nul), "a")); };
    const auto cancel = [&](klog::Tx &tx) { static_cast<void>(tx.cancel_send(topic, "a" + nul)); };
    CHECK(store.update(schedule).status() == KLOG_ERR_INVALID_ARGUMENT && store.update(cancel).status() == KLOG_ERR_INVALID_ARGUMENT);
}

void hung_handlers_are_replaced_up_to_a_bound(const path &dir, bool work_has_logger) {
    std::string logged;
    auto store = logging_to(dir, logged);
    auto jobs = queue(store, "hanging", {});
    for (int n = 0; n < 50; ++n) must(jobs.send(std::nullopt, "v"));
    std::atomic<int> started{0};
    // The work closes its subscription when it fails.
    const auto hang = [&](const klog::Message &) {
        ++started;
        while (must(store.status()).topics.at("hanging").groups.at("g").members > 0) std::this_thread::sleep_for(200ms);
    };
    std::string of_work;
    klog::Logger logger;
    if (work_has_logger) logger = [&of_work](std::string_view text) { of_work += text; };
    const auto worked = jobs.work("g", 16, hang, {0, KLOG_START_EARLIEST, 0, 1, {0ms}, 10ms}, nullptr, logger);
    CHECK(worked.status() == KLOG_ERR_TIMED_OUT && worked.error().message().find("of hanging-0") != std::string::npos);
    CHECK(started >= 32 && started < 48);
    must(store.close());
    CHECK((logged.find(worked.error().message()) == std::string::npos) == work_has_logger);
    CHECK(!work_has_logger || of_work == worked.error().message());
}

void the_handler_of_a_discarded_job_is_replaced(const klog::Store &store) {
    auto jobs = queue(store, "revoked", {"hangs", "next"});
    std::promise<void> next_has_run;
    const auto handler = [&](const klog::Message &job) {
        if (job.value_text() == "next") return next_has_run.set_value();
        std::thread([&] { CHECK(must(jobs.discard_jobs({"g", KLOG_JOBS_RUNNING})) == 1); }).join();
        CHECK(next_has_run.get_future().wait_for(60s) == std::future_status::ready);
    };
    must(jobs.work("g", 1, handler, {KLOG_SUBSCRIBE_STOP_AT_END}));
}

void a_failure_after_the_stop_makes_no_dead_letter(const klog::Store &store) {
    auto jobs = queue(store, "closing", {"v"});
    auto cancel = must(klog::Cancel::create());
    const auto handler = [&](const klog::Message &) -> klog::Result<void> {
        cancel.fire();
        return fail(KLOG_ERR_BUSY);
    };
    must(jobs.work("g", 1, handler, {0, KLOG_START_EARLIEST, 0, 1}, &cancel));
    const auto group = must(store.status()).topics.at("closing").groups.at("g");
    CHECK(group.dead == 0 && group.waiting == 1);
}

void the_stop_spares_a_last_attempt_that_has_a_time_limit(const klog::Store &store) {
    auto jobs = queue(store, "spared", {"v"});
    auto cancel = must(klog::Cancel::create());
    const auto handler = [&](const klog::Message &) {
        cancel.fire();
        for (int round = 0; must(jobs.list_jobs({"g"})).jobs.at(0).attempts > 0; ++round) {
            CHECK(round < 6000);
            std::this_thread::sleep_for(10ms);
        }
    };
    must(jobs.work("g", 1, handler, {0, KLOG_START_EARLIEST, 0, 1, {0ms}, 1h}, &cancel));
}

void cancelled_work_finishes_its_running_jobs(const klog::Store &store) {
    auto jobs = queue(store, "stopped", {"finish", "abort", "later"});
    auto cancel = must(klog::Cancel::create());
    std::promise<void> fired;
    const auto handler = [&](const klog::Message &job) -> klog::Result<void> {
        if (job.value_text() == "finish") {
            fired.get_future().wait();
            return {};
        }
        cancel.fire();
        fired.set_value();
        return fail(KLOG_ERR_CANCELLED);
    };
    must(jobs.work("g", 2, handler, {}, &cancel));
    Attempts left;
    const auto note = [&](const klog::Message &job) { left[std::string(job.value_text())] = std::to_string(job.attempt()); };
    must(jobs.work("g", 1, note, {KLOG_SUBSCRIBE_STOP_AT_END}));
    CHECK(left == Attempts{{"abort", "1"}, {"later", "1"}});
}

void a_second_process_wakes_an_event_loop(const klog::Store &store, const char *program, const path &dir) {
    auto from = must(queue(store, "shared", {}).subscribe("g"));
    const klog::CallOptions notify{-1ms, nullptr, KLOG_CALL_NOTIFY};
    CHECK(from.receive(notify).status() == KLOG_ERR_WOULD_BLOCK);
    const pid_t child = fork();
    if (child == 0) _exit(execl(program, program, dir.c_str(), "send", nullptr));
    int status = -1;
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    pollfd ready{must(store.fd()), POLLIN, 0};
    do {
        CHECK(poll(&ready, 1, 60000) == 1);
    } while (must(store.events()).find("records\tshared\n") == std::string::npos);
    CHECK(present(from.receive(notify)).value_text() == "from the child");
}

#if defined(__cpp_exceptions)
void an_exception_that_leaves_a_receive_loop_costs_an_attempt(const klog::Store &store) {
    const auto jobs = queue(store, "poisoned", {"poison"});
    klog::SubscribeOptions options{KLOG_SUBSCRIBE_WORK};
    options.delays = {0ms};
    std::string attempts;
    for (const bool throws : {false, true, true, false}) {
        try {
            const auto worker = must(jobs.subscribe("g", options));
            attempts += std::to_string(present(worker.receive()).attempt());
            if (throws) throw std::runtime_error("poison");
        } catch (const std::runtime_error &) {
            CHECK(throws);
        }
    }
    CHECK(attempts == "1123");
}
#endif

void sends_are_made_later_replaced_and_cancelled(const klog::Store &store) {
    const auto topic = queue(store, "later", {});
    klog::Batch batch;
    batch.add("k", "v", KLOG_TIMESTAMP_NOW, {{"a", "b"}});
    CHECK(!must(topic.send_later(batch, klog::When::at(std::chrono::system_clock::now() + 5ms))));
    CHECK(present(must(topic.subscribe("")).receive()).offset() == 0);
    CHECK(!must(topic.send_later("k", "v", klog::When::after(1h), "a")));
    must(store.update([&](klog::Tx &tx) {
        CHECK(must(tx.cancel_send(topic, "a")));
        CHECK(!must(tx.send_later(topic, batch, klog::When::every(1h), "a")));
        CHECK(must(tx.send_later(topic, std::nullopt, "\xff", klog::When::cron("0 7 1 1 *", "Europe/Berlin"), "a")));
    }));
    const auto job = must(topic.list_jobs()).jobs.at(0);
    CHECK(job.id == "a" && !job.key && job.value == "\xff" && job.schedule == "0 7 1 1 * Europe/Berlin");
    CHECK(must(topic.cancel_send("a")) && !must(topic.cancel_send("a")));
}

void single_jobs_are_retried_and_discarded(const klog::Store &store) {
    const auto topic = queue(store, "single", {"a", "b"});
    klog::SubscribeOptions once;
    once.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(topic.work("g", 1, [](const klog::Message &job) { return job.reject("bad"); }, once));
    const auto first = must(topic.list_jobs({"g"}, "", 1));
    const auto second = must(topic.list_jobs({"g"}, first.next)).jobs.at(0);
    CHECK(second.id == "0:1" && second.state == "dead" && second.error == "bad");
    CHECK(must(topic.retry_jobs({"g", KLOG_JOBS_ANY, std::nullopt, second.id})) == 1);
    CHECK(must(topic.discard_jobs({"g", KLOG_JOBS_DEAD})) == 1);
    must(topic.pause_group("g"));
    must(topic.rename_group("g", "h"));
    CHECK(must(store.status()).topics["single"].groups["h"].blocker == "it is paused");
    must(topic.resume_group("h"));
    CHECK(must(store.status()).topics["single"].groups["h"].blocker.empty());
}

using Keys = std::vector<std::string>;

Keys keys_of(const std::vector<klog::Message> &records) {
    Keys keys;
    keys.reserve(records.size());
    for (const auto &record : records) keys.emplace_back(record.key_text());
    return keys;
}

void a_scan_joins_its_pages_in_key_order(const klog::Store &store) {
    const auto table = must(store.topic("listed", KLOG_TOPIC_TABLE, {3}));
    const std::string zero("a\0", 2);
    Keys all{"", "a", zero, zero + "b"};
    for (int n = 1000; n < 1600; ++n) all.push_back("n" + std::to_string(n));
    klog::Batch batch;
    for (const auto &key : all) batch.add(key, "v");
    must(table.send(batch));
    CHECK(keys_of(must(table.scan())) == all && must(table.count_keys()) == all.size());
    CHECK(keys_of(must(table.scan({}, 300))) == Keys(all.begin(), all.begin() + 300));
    CHECK(keys_of(must(table.scan({zero}))) == Keys{zero, zero + "b"});
    CHECK(keys_of(must(table.scan({"", std::nullopt, zero, ""}))) == Keys{"a"});
    CHECK(must(table.count_keys({"", "n1100", "n1200"})) == 100 && must(table.scan({"", std::nullopt, ""})).empty());
    CHECK(table.scan({}, 0).status() == KLOG_ERR_INVALID_ARGUMENT);
    CHECK(must(table.scan({}, 1)).at(0).ack().status() == KLOG_ERR_INVALID_ARGUMENT);
}

void reading_a_key_is_a_condition(const klog::Store &store) {
    const auto history = must(store.topic("entities", KLOG_TOPIC_HISTORY));
    const auto log = queue(store, "entity-log", {});
    klog::Batch batch;
    for (int n = 0; n < 600; ++n) batch.add(n % 2 == 0 ? "" : "other", "v");
    must(history.send(batch));
    CHECK(must(history.read_key("")).at(299).offset() == 598 && must(history.read_key("absent")).empty());
    const auto part = must(history.read_key("", 3, 2));
    CHECK(part.size() == 2 && part[0].offset() == 4);
    std::vector<std::size_t> seen;
    const auto positions = must(store.update_with_positions([&](klog::Tx &tx) {
        tx.send(history, "", "own");
        seen.push_back(must(tx.read_key(history, "")).size());
        if (seen.size() == 1) must(history.send("", std::nullopt));
        tx.send(log, "k", "v");
        tx.send(history, batch);
    }));
    CHECK(seen == std::vector<std::size_t>{300, 301} && positions.size() == 602);
    CHECK(positions[0].offset == 601 && positions[1].offset == 0 && positions[2].offset == 602);
    CHECK(must(history.end_offsets()).at(0).offset == 1202);
    const auto ignore_the_error = [&](klog::Tx &tx) { CHECK(!tx.read_key(history, "", -1)); };
    CHECK(store.update_with_positions(ignore_the_error).status() == KLOG_ERR_INVALID_ARGUMENT);
}

void reverse_reads_join_their_pages(const klog::Store &store) {
    const auto history = must(store.topic("reversed", KLOG_TOPIC_HISTORY));
    Keys descending{"z"};
    klog::Batch batch;
    for (int n = 1599; n >= 1000; --n) {
        descending.push_back(std::to_string(n));
        batch.add("z", "v");
        batch.add(descending.back(), "v");
    }
    must(history.send(batch));
    CHECK(keys_of(must(history.scan_reverse())) == descending);
    CHECK(keys_of(must(history.scan_reverse({"11", std::nullopt, std::nullopt, "1150"}, 2))) == Keys{"1149", "1148"});
    const auto all = must(history.read_key_reverse("z", klog::max_offset, klog::no_limit));
    CHECK(all.size() == 600 && all.front().offset() == 1198 && all.back().offset() == 0);
    must(store.update([&](klog::Tx &tx) {
        const auto older = must(tx.read_key_reverse(history, "z", all[0].offset(), 300));
        CHECK(older.size() == 300 && older.front().offset() == 1196 && older.back().offset() == 598);
    }));
}

void a_wait_for_a_key_ends_with_its_record(const klog::Store &store) {
    const auto table = must(store.topic("awaited", KLOG_TOPIC_TABLE));
    CHECK(!must(table.wait_for_key("k", std::nullopt, {5ms})));
    auto wait = std::async(std::launch::async, [&] { return must(table.wait_for_key("k")); });
    must(table.send("other", "1"));
    must(table.send("k", "2"));
    const auto found = wait.get();
    CHECK(found && found->offset() == 1);
    CHECK(!must(table.wait_for_key("k", 1, {0ms})));
    CHECK(table.wait_for_key("k", -2).status() == KLOG_ERR_INVALID_ARGUMENT);
}

void a_waiting_job_absorbs_unique_sends(const klog::Store &store) {
    const auto jobs = must(store.topic("unique", KLOG_TOPIC_QUEUE, {0, 0, {}, {"g"}}));
    klog::Batch batch;
    batch.add("k", "v", KLOG_TIMESTAMP_NOW, {{"a", "b"}});
    CHECK(must(jobs.send_unique(batch)) && !must(jobs.send_unique(batch)) && !must(jobs.send_unique("k", "v")));
    const auto stored = must(store.update_with_positions([&](klog::Tx &tx) {
        tx.send_unique(jobs, batch);
        tx.send_unique(jobs, "k", "v");
        tx.send_unique(jobs, "other", "v");
    }));
    CHECK(stored[0].offset == -1 && stored[1].offset == -1 && stored[2].offset == 1);

    const auto end_after_firing = [&](const klog::When &when) {
        must(jobs.send_later("k", "v", when, "id"));
        CHECK(must(jobs.retry_jobs({"", KLOG_JOBS_ANY, std::nullopt, "id"})) == 1);
        return must(jobs.end_offsets())[0].offset;
    };
    const auto yearly = klog::When::cron("0 7 1 1 *", "Europe/Berlin");
    CHECK(end_after_firing(yearly.unique()) == 2);
    CHECK(end_after_firing(yearly) == 3);

    CHECK(jobs.send_unique(std::nullopt, "v").status() == KLOG_ERR_INVALID_ARGUMENT);
    CHECK(must(store.topic("no-queue", KLOG_TOPIC_TABLE)).send_unique("k", "v").status() == KLOG_ERR_INVALID_ARGUMENT);
}

void a_unique_send_waits_for_space(const klog::Store &store) {
    const auto full = must(store.topic("unique-full", KLOG_TOPIC_QUEUE, {0, 1 << 20, {}, {"slow"}}));
    const std::string value(8000, 'x');
    while (full.send(std::nullopt, value, {0ms}).status() == KLOG_OK) {}
    CHECK(full.send_unique("k", value, {20ms}).status() == KLOG_ERR_LOG_FULL);
    const auto send_as_handler = [&](const klog::Message &) { CHECK(must(full.send_unique("handler", value, {0ms}))); };
    must(queue(store, "unique-feeding", {"a"}).work("g", 1, send_as_handler, {KLOG_SUBSCRIBE_STOP_AT_END}));
    auto sender = std::async(std::launch::async, [&] { return must(full.send_unique("k", value)); });
    CHECK(sender.wait_for(20ms) == std::future_status::timeout);
    must(full.discard_jobs({"slow", KLOG_JOBS_WAITING}));
    CHECK(sender.get());
}

void an_event_loop_waits_for_keys(const path &dir) {
    klog::StoreOptions options;
    options.flags = KLOG_STORE_EVENTS;
    const auto store = must(klog::Store::open(dir, options));
    const auto table = must(store.topic("awaited", KLOG_TOPIC_TABLE));
    const klog::CallOptions notify{-1ms, nullptr, KLOG_CALL_NOTIFY};
    for (const std::uint64_t id : {1U, 2U}) CHECK(table.wait_for_key("k", std::nullopt, notify, id).status() == KLOG_ERR_WOULD_BLOCK);
    must(store.end_wait(1));
    must(table.send("k", "v"));
    CHECK(must(store.events()) == "key\t2\n");
    CHECK(must(table.wait_for_key("k", std::nullopt, notify, 2)).has_value());
}

void a_batch_is_acknowledged_on_all_partitions(const klog::Store &store) {
    const auto topic = must(store.topic("batches", KLOG_TOPIC_QUEUE, {4}));
    for (int n = 0; n < 40; ++n) must(topic.send(std::to_string(n), "v"));
    const auto from = must(topic.subscribe("g"));
    std::vector<klog::Message> all;
    while (all.size() < 40) {
        const auto batch = must(from.receive_many(15));
        CHECK(!batch.empty() && batch.size() <= 15);
        all.insert(all.end(), batch.begin(), batch.end());
    }
    std::set<std::int32_t> partitions;
    for (const auto &message : all) partitions.insert(message.partition());
    CHECK(partitions.size() == 4 && must(topic.end_offsets()).size() == 4);
    CHECK(must(from.receive_many(15, {1ms})).empty() && from.receive_many(0).status() == KLOG_ERR_INVALID_ARGUMENT);
    must(klog::Message::ack_many({}));
    must(klog::Message::ack_many(all));
    CHECK(must(store.status()).topics["batches"].groups["g"].lag == 0);
}

void drain_runs_the_due_jobs_and_their_sends(const klog::Store &store) {
    const auto topic = queue(store, "drained", {"a"});
    const auto caller = std::this_thread::get_id();
    std::string seen;
    const auto handle = [&](const klog::Message &job) {
        CHECK(std::this_thread::get_id() == caller);
        seen += job.value_text();
        if (seen == "a") must(topic.send("k", "b"));
        if (seen == "ab") must(topic.send_later("k", "c", klog::When::after(0ms)));
        if (seen == "abc") must(job.reject("its own answer"));
    };
    must(topic.send_later("k", "later", klog::When::after(3600000ms)));
    CHECK(must(topic.drain("g", handle)) == 3 && seen == "abc");
    CHECK(must(topic.drain("g", handle)) == 0);
}

void the_first_failure_in_drain_costs_an_attempt(const klog::Store &store) {
    const auto topic = queue(store, "refused", {"bad", "good"});
    klog::SubscribeOptions slow;
    slow.delays = {3600000ms};
    const auto refuse = [](const klog::Message &) -> klog::Result<void> { return klog::Error(KLOG_ERR_BUSY); };
    CHECK(topic.drain("g", refuse, slow).status() == KLOG_ERR_BUSY);
    CHECK(must(topic.drain("g", [](const klog::Message &) {}, slow)) == 1);
    CHECK(must(topic.list_jobs({"g"})).jobs.at(0).attempts == 1);
#if defined(__cpp_exceptions)
    must(topic.retry_jobs({"g", KLOG_JOBS_DELAYED}));
    std::string caught;
    try {
        must(topic.drain("g", [](const klog::Message &) { throw std::runtime_error("thrown"); }, slow));
    } catch (const std::runtime_error &error) {
        caught = error.what();
    }
    const auto failed = must(topic.list_jobs({"g"})).jobs.at(0);
    CHECK(caught == "thrown" && failed.error == "thrown" && failed.attempts == 2);
#endif
}

void a_close_ends_the_waiting_workers(klog::Store &store) {
    const auto worked = queue(store, "closed", {"a"}).work("g", 4, [&](const klog::Message &) { must(store.close()); });
    CHECK(worked.status() == KLOG_ERR_CLOSED);
}

} // namespace

int main(int argc, char **argv) { // NOLINT(bugprone-exception-escape): an exception fails the test
    CHECK(argc > 2);
    const path dir = argv[1];
    if (const std::string_view role = argv[2]; role.rfind("exit-in-", 0) == 0) exit_in_a_logger(dir, role == "exit-in-store");
    auto store = must(klog::Store::open(dir / "data", {KLOG_STORE_EVENTS, 64 << 20}));
    if (std::string_view(argv[2]) == "send") {
        queue(store, "shared", {"from the child"});
        return 0;
    }
    messages_own_every_field(store);
    the_trailing_fields_of_the_status_are_optional();
    a_backup_keeps_the_settings(store, dir / "backup");
    an_update_runs_again_after_a_conflict(store);
    work_answers_each_result(store);
    drain_runs_the_due_jobs_and_their_sends(store);
    the_first_failure_in_drain_costs_an_attempt(store);
    sends_are_made_later_replaced_and_cancelled(store);
    single_jobs_are_retried_and_discarded(store);
    a_scan_joins_its_pages_in_key_order(store);
    reading_a_key_is_a_condition(store);
    reverse_reads_join_their_pages(store);
    a_wait_for_a_key_ends_with_its_record(store);
    an_event_loop_waits_for_keys(path(argv[1]) / "key-events");
    a_waiting_job_absorbs_unique_sends(store);
    a_unique_send_waits_for_space(store);
    a_batch_is_acknowledged_on_all_partitions(store);
    for (const auto time_limit : {0ms, 3600000ms}) each_outcome_has_the_effect_in_the_table(store, argv[2], time_limit);
    a_handler_may_use_space_that_a_full_queue_leaves(store);
    the_logger_has_every_warning_when_its_store_ends(dir / "logged");
    the_logger_of_a_work_has_each_failure_of_its_handler(dir / "failing");
    the_logger_of_the_store_repeats_no_line_of_a_work(dir / "once");
    a_logger_may_exit_beside_a_static_store(argv[0], dir);
    a_close_ends_the_wait_of_a_logger_that_sends(dir / "alerting");
    a_forked_child_replaces_a_store_that_has_a_logger(dir / "forked");
    a_nul_shortens_no_path_and_no_text_of_a_transaction(store, dir / "nul");
    hung_handlers_are_replaced_up_to_a_bound(dir / "hanging", false);
    hung_handlers_are_replaced_up_to_a_bound(dir / "hanging-logged", true);
#if defined(__cpp_exceptions)
    an_exception_that_leaves_a_receive_loop_costs_an_attempt(store);
#endif
    the_handler_of_a_discarded_job_is_replaced(store);
    a_failure_after_the_stop_makes_no_dead_letter(store);
    the_stop_spares_a_last_attempt_that_has_a_time_limit(store);
    cancelled_work_finishes_its_running_jobs(store);
    a_second_process_wakes_an_event_loop(store, argv[0], dir);
    a_close_ends_the_waiting_workers(store);
    the_status_counts_jobs(dir / "counted");
}
