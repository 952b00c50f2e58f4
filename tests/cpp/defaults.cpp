/* A manager with the default options. Usage: defaults DIR */
#include "store_check.hpp"

#include <unistd.h>

#include <chrono>
#include <iterator>
#include <string>
#include <thread>

namespace {

using std::filesystem::path;

klog::Result<klog::Log> open_log(klog::Manager &manager, std::string_view properties) {
    auto config = must(klog::Config::topic());
    must(config.load(properties));
    return manager.log("orders", 0, {KLOG_LOG_CREATE, &config});
}

void retention_bytes_holds_without_ticks(const path &dir) {
    constexpr std::uint64_t limit = 1U << 20U;
    const std::string value(65536, 'v');
    auto manager = must(klog::Manager::open(dir, {KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND}));
    auto log = must(open_log(manager, "retention.bytes=" + std::to_string(limit)));
    for (int n = 0; n < 100; n++) {
        must(log.append("k", value));
        CHECK(must(log.info()).bytes <= limit + limit / 4 + (1U << 20U) + 2 * value.size());
    }
}

void a_codec_deletes_nothing(const path &dir) {
    constexpr std::int64_t now_ms = 1'700'000'000'000;
    constexpr std::int64_t day_ms = 86'400'000;
    klog::ManagerOptions options{KLOG_OPEN_CREATE_DIRS};
    options.now_ms = now_ms;
    auto manager = must(klog::Manager::open(dir, options));
    auto log = must(open_log(manager, "compression.type=lz4"));
    must(log.append("k", "v"));
    must(manager.tick(now_ms + 8 * day_ms));
    must(manager.retain(&log));
    CHECK(must(log.info()).log_start_offset == 0);
}

/* The alarm ends a wait for a sync that never comes. */
void an_append_is_synced_in_the_background(const path &dir) {
    auto manager = must(klog::Manager::open(dir, {KLOG_OPEN_CREATE_DIRS}));
    auto log = must(open_log(manager, ""));
    must(log.append("k", "v"));
    while (must(log.info()).recovery_point < 1) std::this_thread::sleep_for(std::chrono::milliseconds(10));
}

void a_misspelt_key_is_refused() {
    const auto loaded = must(klog::Config::topic()).load("cleanup.polcy=compact");
    CHECK(loaded.status() == KLOG_ERR_UNKNOWN_CONFIG);
    CHECK(std::string(loaded.error().what()).find("cleanup.policy") != std::string::npos);
}

bool has_threads() { return std::distance(std::filesystem::directory_iterator("/proc/self/task"), {}) > 1; }

/* Threads that were joined stay listed for a moment. The alarm ends a wait for one that remains. */
void await_single_thread() {
    while (has_threads()) std::this_thread::yield();
}

/* The second open recovers the log, and so prints the program's only warnings. */
void threads_run_unless_declined(const path &dir, klog::ManagerOptions options) {
    await_single_thread();
    auto manager = must(klog::Manager::open(dir, options));
    CHECK(has_threads());
    must(must(open_log(manager, "")).append("k", "v"));
    must(manager.close(KLOG_CLOSE_ABANDON));

    options.flags |= KLOG_OPEN_NO_BACKGROUND;
    manager = must(klog::Manager::open(dir, options));
    await_single_thread();
}

} // namespace

int main(int argc, char **argv) try {
    if (argc != 2) return 2;
    alarm(120);
    const path dir = argv[1];
    retention_bytes_holds_without_ticks(dir / "bytes");
    a_codec_deletes_nothing(dir / "codec");
    an_append_is_synced_in_the_background(dir / "synced");
    a_misspelt_key_is_refused();

    threads_run_unless_declined(dir / "default", {KLOG_OPEN_CREATE_DIRS});
    threads_run_unless_declined(dir / "obsolete-flag", {KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_APPLICATION});
    threads_run_unless_declined(dir / "quiet", {KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_QUIET});
    return 0;
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
