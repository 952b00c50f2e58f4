/* Sends mail on eight workers. A job that keeps failing becomes a dead letter. Usage: jobs DIR */
#include <atomic>
#include <iostream>
#include <stdexcept>

#include "klog.hpp"

int main(int argc, char **argv) try {
    klog::StoreOptions bounded;
    bounded.max_bytes = 100 << 20;
    auto store = klog::Store::open(argc > 1 ? argv[1] : "data", bounded).value();
    auto jobs = store.topic("jobs", KLOG_TOPIC_QUEUE).value();
    for (const char *address : {"alice@example.com", "nobody", "bob@example.com"}) jobs.send(std::nullopt, address).value();

    std::atomic<int> sent{0};
    const auto deliver = [&](const klog::Message &job) {
        if (job.value_text().find('@') == std::string_view::npos) throw std::runtime_error("invalid address");
        sent++;
    };
    // Without this flag, work runs until a klog::Cancel that it is given fires.
    klog::SubscribeOptions options{KLOG_SUBSCRIBE_STOP_AT_END};
    options.attempts = 3;
    options.delays = {std::chrono::milliseconds(10)};
    const auto log_failure = [](std::string_view text) { std::clog << "mailer: " << text << '\n'; };
    jobs.work("mail", 8, deliver, options, nullptr, log_failure).value();
    std::cout << "sent " << sent << " mails\n";

    auto dead = jobs.dead_letters("mail").subscribe("", {KLOG_SUBSCRIBE_STOP_AT_END}).value();
    while (auto letter = dead.receive().value()) std::cout << "dead letter: " << letter->value_text() << '\n';
    store.close().value();
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
