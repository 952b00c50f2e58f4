/* Applies each transfer of a history to a table of balances exactly once. Usage: accounts DIR */
#include <iostream>
#include <sstream>
#include <string>

#include "klog.hpp"

int main(int argc, char **argv) try {
    auto store = klog::Store::open(argc > 1 ? argv[1] : "data").value();
    auto transfers = store.topic("transfers", KLOG_TOPIC_HISTORY).value();
    auto balances = store.topic("balances", KLOG_TOPIC_TABLE).value();
    transfers.send("bank", "bank alice 100").value();
    transfers.send("alice", "alice bob 30").value();

    const auto add = [&](klog::Tx &tx, const std::string &account, long amount) {
        const auto old = tx.get(balances, account).value();
        const long balance = old ? std::stol(std::string(old->value_text())) : 0;
        tx.send(balances, account, std::to_string(balance + amount));
    };
    auto pending = transfers.subscribe("ledger", {KLOG_SUBSCRIBE_STOP_AT_END}).value();
    while (auto transfer = pending.receive().value()) {
        std::string from, to;
        long amount = 0;
        std::istringstream(std::string(transfer->value_text())) >> from >> to >> amount;
        // Both balances and the acknowledgement are stored together, or not at all.
        store.update([&](klog::Tx &tx) {
            add(tx, from, -amount);
            add(tx, to, amount);
            tx.ack(*transfer);
        }).value();
    }

    for (const auto &row : balances.scan().value()) {
        if (row.key_text() != "bank") std::cout << row.key_text() << " has " << row.value_text() << '\n';
    }
    for (const auto &event : transfers.read_key("alice").value()) std::cout << "alice: " << event.value_text() << '\n';
    store.close().value();
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
