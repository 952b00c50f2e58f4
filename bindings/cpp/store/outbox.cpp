/* Keeps each order until two groups have it, in at most 16 MiB. Usage: outbox DIR */
#include <iostream>
#include <string>

#include "klog.hpp"

int main(int argc, char **argv) try {
    klog::StoreOptions bounded;
    bounded.max_bytes = 16 << 20;
    auto store = klog::Store::open(argc > 1 ? argv[1] : "data", bounded).value();
    klog::TopicOptions options;
    options.partitions = 4;
    options.groups = {"mail", "audit"};
    auto outbox = store.topic("outbox", KLOG_TOPIC_QUEUE, options).value();

    for (int n = 0; n < 20; n++) {
        // The orders of one customer stay in order. A send waits while the store is full.
        outbox.send("customer-" + std::to_string(n % 7), "order-" + std::to_string(n)).value();
    }
    for (const auto &group : options.groups) {
        auto orders = outbox.subscribe(group, {KLOG_SUBSCRIBE_STOP_AT_END}).value();
        int delivered = 0;
        while (auto order = orders.receive().value()) {
            delivered++; // Deliver first: a crash before the ack repeats the order.
            order->ack().value();
        }
        std::cout << group << " delivered " << delivered << " orders\n";
    }
    store.close().value();
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
