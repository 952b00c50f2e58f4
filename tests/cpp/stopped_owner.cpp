/* Work outlasts an owner that is stopped for longer than the 30 seconds after which other calls fail, including answers outside work.
 * Usage: stopped_owner DIR */
#include "klog.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <future>
#include <thread>

#include "store_check.hpp"

namespace {

using namespace std::chrono_literals;
using Ending = klog::Result<void> (*)(const klog::Message &);

/* Returns a child that owns the store until this process ends. */
pid_t start_owner(const char *dir) {
    std::array<int, 2> ready{}, alive{};
    CHECK(pipe(ready.data()) == 0 && pipe(alive.data()) == 0);
    char byte = 0;
    const pid_t owner = fork();
    if (owner == 0) {
        close(alive[1]);
        const auto store = must(klog::Store::open(dir));
        _exit(store && write(ready[1], &byte, 1) == 1 && read(alive[0], &byte, 1) == 0 ? 0 : 1);
    }
    close(ready[1]);
    CHECK(owner > 0 && read(ready[0], &byte, 1) == 1);
    return owner;
}

/* One call of work, whose first job ends when the owner is stopped. */
class Work {
public:
    Work(const klog::Store &store, const char *name, Ending end, const std::shared_future<void> &is_stopped, const klog::Cancel *cancel,
         std::chrono::milliseconds time_limit = {}) {
        const auto jobs = must(store.topic(name, KLOG_TOPIC_QUEUE));
        must(jobs.send("k", "v"));
        const auto handler = [this, end, is_stopped](const klog::Message &job) -> klog::Result<void> {
            if (++runs_ > 1) return {};
            has_started_.set_value();
            is_stopped.wait();
            return end(job);
        };
        const klog::SubscribeOptions options{KLOG_SUBSCRIBE_STOP_AT_END, KLOG_START_EARLIEST, 0, 2, {0ms}, time_limit};
        auto has_started = has_started_.get_future();
        ended_ = std::async(std::launch::async, [=] { return jobs.work("g", 1, handler, options, cancel).status(); });
        has_started.wait();
    }

    bool ends_within(std::chrono::seconds limit) const { return ended_.wait_for(limit) == std::future_status::ready; }
    bool ends_with(klog_status status, int runs) { return ended_.get() == status && runs_ == runs; }

private:
    int runs_ = 0;
    std::promise<void> has_started_;
    std::future<klog_status> ended_;
};

} // namespace

int main(int argc, char **argv) { // NOLINT(bugprone-exception-escape): an exception fails the test
    CHECK(argc == 2);
    const pid_t owner = start_owner(argv[1]);
    const auto store = must(klog::Store::open(argv[1]));
    const auto cancel = must(klog::Cancel::create());
    std::promise<void> stop;
    const auto is_stopped = stop.get_future().share();
    const Ending succeed = [](const klog::Message &) { return klog::Result<void>(); };
    const Ending fail = [](const klog::Message &) -> klog::Result<void> { return klog::Error(KLOG_ERR_BUSY); };
    Work returning(store, "returning", succeed, is_stopped, nullptr);
    Work failing(store, "failing", fail, is_stopped, nullptr);
    Work answering(store, "answering", [](const klog::Message &job) { return job.ack(); }, is_stopped, nullptr);
    Work cancelled(store, "cancelled", succeed, is_stopped, &cancel);
    const Ending succeed_late = [](const klog::Message &) {
        std::this_thread::sleep_for(25s);
        return klog::Result<void>();
    };
    Work limited(store, "limited", succeed_late, is_stopped, nullptr, 20s);
    const auto plain = must(store.topic("plain", KLOG_TOPIC_QUEUE));
    must(plain.send("k", "v"));
    const auto loop = must(plain.subscribe("g"));
    const auto received = present(loop.receive({60s}));

    CHECK(kill(owner, SIGSTOP) == 0 && waitpid(owner, nullptr, WUNTRACED) == owner);
    stop.set_value();
    cancel.fire();
    auto acked = std::async(std::launch::async, [&] { return received.ack().status(); });
    const bool has_ended_early = returning.ends_within(35s);
    const bool cancel_ends_the_wait = cancelled.ends_within(60s);
    const bool ack_gives_up = acked.wait_for(30s) == std::future_status::ready;
    CHECK(kill(owner, SIGCONT) == 0);
    CHECK(ack_gives_up && acked.get() == KLOG_ERR_TIMED_OUT);
    CHECK(!has_ended_early && returning.ends_with(KLOG_OK, 1) && failing.ends_with(KLOG_OK, 2) && answering.ends_with(KLOG_OK, 1));
    // The time in which the owner was stopped does not count against a time limit.
    CHECK(limited.ends_with(KLOG_OK, 1));
    CHECK(cancel_ends_the_wait && cancelled.ends_with(KLOG_ERR_TIMED_OUT, 1));
}
