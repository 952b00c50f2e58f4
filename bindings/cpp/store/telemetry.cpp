/* Keeps the newest 2 MiB of readings, and its uploader reports the gaps. Usage: telemetry DIR */
#include <iostream>
#include <string>

#include "klog.hpp"

int main(int argc, char **argv) try {
    auto store = klog::Store::open(argc > 1 ? argv[1] : "data", {KLOG_STORE_DEFER_SYNC}).value();
    klog::TopicOptions options;
    options.max_bytes = 2 << 20;
    options.groups = {"uploader"};
    auto ring = store.topic("readings", KLOG_TOPIC_RING, options).value();

    // The uploader is offline, and the ring overflows.
    for (int n = 0; n < 1000; n++) ring.send(std::nullopt, std::string(4096, '0')).value();

    auto readings = ring.subscribe("uploader", {KLOG_SUBSCRIBE_STOP_AT_END}).value();
    std::uint64_t uploaded = 0, missed = 0;
    for (;;) {
        const auto batch = readings.receive_many(100).value();
        if (batch.empty()) break;
        for (const auto &reading : batch) {
            if (reading.missed() > 0) {
                std::cerr << "gap of " << reading.missed() << " readings before offset " << reading.offset() << '\n';
            }
            missed += reading.missed();
        }
        uploaded += batch.size();
        klog::Message::ack_many(batch).value();
    }
    std::cout << uploaded + missed << " readings uploaded or reported as missed\n";
    store.close().value();
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
