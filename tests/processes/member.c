/*
 * The C process of check.py, which describes what it does and prints. Usage: member DIR NAME
 * The name "status" only prints the store's status. "report" finishes the jobs, and prints the ledger and the balances.
 */
#include <pthread.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

enum { ACCOUNTS = 10, RECORD_BYTES = 4096, PAUSE_MS = 10 };

static _Thread_local klog_error err = KLOG_INIT(klog_error);
static klog_store store;
static klog_subscription jobs;
static klog_call until_stopped = {.timeout_ms = -1};

static void must(klog_status status) {
    if (status != KLOG_OK) {
        printf("failed %s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
}

static int receive(klog_subscription from, klog_message *message) {
    klog_status status = klog_subscription_receive(from, &until_stopped, message, 1, NULL, &err);
    if (status == KLOG_ERR_END || status == KLOG_ERR_CANCELLED) {
        return 0;
    }
    must(status);
    return 1;
}

static char *value_of(const klog_message *message, char text[64]) {
    snprintf(text, 64, "%.*s", (int)message->record.value_len, message->record.value ? (const char *)message->record.value : "");
    return text;
}

static void add(klog_txn txn, char account, long amount) {
    char text[64];
    klog_record balance = {.key = &account, .key_len = 1, .value = text};
    klog_message old;
    must(klog_txn_get(txn, "balances", KLOG_NTS, &account, 1, NULL, &old, &err));
    amount += strtol(value_of(&old, text), NULL, 10);
    balance.value_len = (uint64_t)snprintf(text, sizeof text, "%ld", amount);
    must(klog_txn_send(txn, "balances", KLOG_NTS, &balance, 1, &err));
}

static void *work(void *unused) {
    klog_message job;
    klog_txn txn;
    must(klog_txn_begin(store, &txn, &err));
    while (receive(jobs, &job)) {
        char id[64];
        klog_status status;
        id[strcspn(value_of(&job, id), " ")] = 0;
        const long n = strtol(id, NULL, 10);
        const klog_record entry = {.value = id, .value_len = strlen(id)};
        printf("ran %s\n", id);
        do {
            add(txn, (char)('0' + n % ACCOUNTS), -n);
            add(txn, (char)('0' + n / 3 % ACCOUNTS), n);
            must(klog_txn_send(txn, "ledger", KLOG_NTS, &entry, 1, &err));
            must(klog_txn_ack(txn, &job.delivery, &err));
            status = klog_txn_commit(txn, 0, NULL, &err);
        } while (status == KLOG_ERR_KEY_MISMATCH);
        if (status == KLOG_ERR_OUTCOME_UNKNOWN) {
            printf("unknown-transfer %s\n", id);
            status = klog_store_nack(store, &job.delivery, KLOG_NACK_RETRY, 0, "", 0, NULL, &err);
            status = status == KLOG_ERR_NOT_HELD ? KLOG_OK : status;
        }
        must(status);
    }
    klog_txn_close(txn);
    return unused;
}

static void send_until_input_ends(const char *name) {
    struct pollfd input = {.fd = 0, .events = POLLIN};
    for (int n = 1; poll(&input, 1, PAUSE_MS) == 0; n++) {
        char id[64], value[RECORD_BYTES + 1], key = (char)('0' + n % ACCOUNTS);
        const klog_record record = {.key = &key, .key_len = 1, .value = value, .value_len = RECORD_BYTES};
        snprintf(id, sizeof id, "%d-%s", n, name);
        snprintf(value, sizeof value, "%-*s", RECORD_BYTES, id);
        printf("sending %s\n", id);
        klog_status status = klog_store_send(store, "transfers", KLOG_NTS, &record, 1, NULL, NULL, &err);
        if (status != KLOG_ERR_OUTCOME_UNKNOWN) {
            must(status);
        }
        printf("%s %s\n", status == KLOG_OK ? "sent" : "unknown", id);
    }
}

static void join_group(uint32_t flags) {
    const int64_t delay_ms = 10;
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_topic_options queue = KLOG_INIT(klog_topic_options);
    queue.partitions = 2;
    must(klog_store_declare(store, "transfers", KLOG_NTS, KLOG_TOPIC_QUEUE, &queue, NULL, &err));
    must(klog_store_declare(store, "balances", KLOG_NTS, KLOG_TOPIC_TABLE, NULL, NULL, &err));
    must(klog_store_declare(store, "ledger", KLOG_NTS, KLOG_TOPIC_HISTORY, NULL, NULL, &err));
    options.flags = KLOG_SUBSCRIBE_WORK | flags;
    options.attempts = 100;
    options.delays_ms = &delay_ms;
    options.delay_count = 1;
    must(klog_store_subscribe(store, "transfers", KLOG_NTS, "bank", KLOG_NTS, &options, NULL, &jobs, &err));
}

static void report(void) {
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_subscription ledger;
    klog_message message;
    char text[64];
    options.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(klog_store_subscribe(store, "ledger", KLOG_NTS, "", 0, &options, NULL, &ledger, &err));
    while (receive(ledger, &message)) {
        printf("ledger %s\n", value_of(&message, text));
    }
    for (int account = 0; account < ACCOUNTS; account++) {
        const char key = (char)('0' + account);
        must(klog_store_get(store, "balances", KLOG_NTS, &key, 1, NULL, &message, &err));
        printf("balance %ld\n", strtol(value_of(&message, text), NULL, 10));
    }
    must(klog_store_verify(store, NULL, &err));
}

int main(int argc, char **argv) {
    klog_store_options options = KLOG_INIT(klog_store_options);
    if (argc != 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    options.max_bytes = 8 << 20;
    must(klog_store_open(argv[1], KLOG_NTS, &options, NULL, &store, &err));
    if (strcmp(argv[2], "status") == 0) {
        char status[4096];
        must(klog_store_status(store, NULL, status, sizeof status, NULL, &err));
        fputs(status, stdout);
    } else if (strcmp(argv[2], "report") == 0) {
        join_group(KLOG_SUBSCRIBE_STOP_AT_END);
        work(NULL);
        report();
    } else {
        pthread_t worker;
        join_group(0);
        must(klog_cancel_create(&until_stopped.cancel, &err));
        if (pthread_create(&worker, NULL, work, NULL) != 0) {
            return 1;
        }
        send_until_input_ends(argv[2]);
        must(klog_cancel_fire(until_stopped.cancel));
        pthread_join(worker, NULL);
    }
    must(klog_store_close(store, &err));
    return 0;
}
