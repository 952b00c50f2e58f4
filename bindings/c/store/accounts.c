/* Applies each transfer of a history to a table of balances exactly once. Usage: accounts DIR */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

enum { PAGE = 100 };

static klog_error err = KLOG_INIT(klog_error);

/* Exits after an error. Returns 0 at the end of a subscription. */
static int must(klog_status status) {
    if (status != KLOG_OK && status != KLOG_ERR_END) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

/* Copies a value, which has no terminating NUL. An absent key has the value "". */
static char *value_of(const klog_message *message, char text[64]) {
    snprintf(text, 64, "%.*s", (int)message->record.value_len, message->record.value ? (const char *)message->record.value : "");
    return text;
}

static void add(klog_txn txn, const char *account, long amount) {
    char text[64];
    klog_record balance = {.key = account, .key_len = strlen(account), .value = text};
    klog_message old;

    must(klog_txn_get(txn, "balances", KLOG_NTS, account, strlen(account), NULL, &old, &err));
    amount += strtol(value_of(&old, text), NULL, 10);
    balance.value_len = (uint64_t)snprintf(text, sizeof text, "%ld", amount);
    must(klog_txn_send(txn, "balances", KLOG_NTS, &balance, 1, &err));
}

/* Both balances and the acknowledgement are stored together, or not at all. */
static void apply(klog_store store, const klog_message *transfer) {
    char text[64], from[64], to[64];
    long amount;
    klog_status status;
    klog_txn txn;

    if (sscanf(value_of(transfer, text), "%63s %63s %ld", from, to, &amount) != 3) {
        fprintf(stderr, "invalid transfer: %s\n", text);
        exit(1);
    }
    must(klog_txn_begin(store, &txn, &err));
    do {
        add(txn, from, -amount);
        add(txn, to, amount);
        must(klog_txn_ack(txn, &transfer->delivery, &err));
        status = klog_txn_commit(txn, 0, NULL, &err);
    } while (status == KLOG_ERR_KEY_MISMATCH);
    must(status);
    klog_txn_close(txn);
}

/* A page that is not full is the last one. */
static void list_balances(klog_store store) {
    char text[64];
    klog_key_range range = KLOG_INIT(klog_key_range);
    klog_message rows[PAGE];
    size_t count;

    do {
        must(klog_store_scan(store, "balances", KLOG_NTS, &range, NULL, rows, PAGE, &count, &err));
        for (size_t i = 0; i < count; i++) {
            const klog_record *row = &rows[i].record;
            if (row->key_len != 4 || memcmp(row->key, "bank", 4) != 0) {
                printf("%.*s has %s\n", (int)row->key_len, (const char *)row->key, value_of(&rows[i], text));
            }
            range.after = row->key;
            range.after_len = row->key_len;
        }
    } while (count == PAGE);
}

static void list_transfers(klog_store store, const char *payer) {
    char text[64];
    int64_t start = 0;
    klog_message events[PAGE];
    size_t count;

    do {
        must(klog_store_read_key(store, "transfers", KLOG_NTS, payer, strlen(payer), start, NULL, events, PAGE, &count, &err));
        for (size_t i = 0; i < count; i++) {
            printf("%s: %s\n", payer, value_of(&events[i], text));
            start = events[i].record.offset + 1;
        }
    } while (count == PAGE);
}

int main(int argc, char **argv) {
    const klog_record transfers[] = {{.key = "bank", .key_len = 4, .value = "bank alice 100", .value_len = 14},
                                     {.key = "alice", .key_len = 5, .value = "alice bob 30", .value_len = 12}};
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_store store;
    klog_subscription pending;
    klog_message message;

    must(klog_store_open(argc > 1 ? argv[1] : "data", KLOG_NTS, NULL, NULL, &store, &err));
    must(klog_store_declare(store, "transfers", KLOG_NTS, KLOG_TOPIC_HISTORY, NULL, NULL, &err));
    must(klog_store_declare(store, "balances", KLOG_NTS, KLOG_TOPIC_TABLE, NULL, NULL, &err));
    must(klog_store_send(store, "transfers", KLOG_NTS, transfers, 2, NULL, NULL, &err));

    options.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(klog_store_subscribe(store, "transfers", KLOG_NTS, "ledger", KLOG_NTS, &options, NULL, &pending, &err));
    while (must(klog_subscription_receive(pending, NULL, &message, 1, NULL, &err))) {
        apply(store, &message);
    }
    klog_subscription_close(pending);
    list_balances(store);
    list_transfers(store, "alice");
    must(klog_store_close(store, &err));
    return 0;
}
