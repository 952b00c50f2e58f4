/*
 * A pipeline in a full store, beside the same with ample space. A sender keeps the first queue full. Four workers pass each job of 2 KB
 * on to a second queue, and four more store a small result for it in a table.
 *
 * Usage: full DIR [LIMIT_MIB]
 */
#include "store.h"

#include <stdatomic.h>

enum { ROUNDS = 3, WORKERS = 4, JOB_BYTES = 2000, RESULT_BYTES = 50, BATCH = 10, RESULT_KEYS = 100 };

static const char payload[2 * JOB_BYTES];
static int64_t limit;

typedef struct {
    int uses_transactions;
    /* The size of a job in the second queue. */
    int passed_bytes;
    /* The jobs that fill the store. The sender adds as many again. */
    long backlog;
    atomic_int threads;
    atomic_long started[2];
} pipeline;

static klog_status send_batch(const klog_call *call) {
    klog_record jobs[BATCH];
    for (int n = 0; n < BATCH; n++) {
        jobs[n] = (klog_record){.value = payload, .value_len = JOB_BYTES, .timestamp_ms = KLOG_TIMESTAMP_NOW};
    }
    return klog_store_send(store, "q", KLOG_NTS, jobs, BATCH, call, NULL, &err);
}

/* Returns whether the job is finished. A full store may have postponed it instead. */
static int handle(const pipeline *run, int stage, klog_txn txn, klog_message job) {
    const long key = random() % RESULT_KEYS;
    const klog_record passed = {.value = payload, .value_len = run->passed_bytes, .timestamp_ms = KLOG_TIMESTAMP_NOW};
    const klog_record result = {.key = &key, .key_len = sizeof key, .value = payload, .value_len = RESULT_BYTES, .timestamp_ms = KLOG_TIMESTAMP_NOW};
    const klog_record *output = stage == 0 ? &passed : &result;
    const char *target = stage == 0 ? "second" : "results";
    const klog_job_call marked = {.call = {.timeout_ms = -1, .flags = KLOG_CALL_FOR_JOB}, .job = job.delivery};
    if (!run->uses_transactions) {
        OK(klog_store_send(store, target, KLOG_NTS, output, 1, &marked.call, NULL, &err));
        ack(job);
        return 1;
    }
    OK(klog_txn_send(txn, target, KLOG_NTS, output, 1, &err));
    OK(klog_txn_ack(txn, &job.delivery, &err));
    const klog_status status = klog_txn_commit(txn, 0, &marked.call, &err);
    if (status != KLOG_ERR_LOG_FULL) {
        OK(status);
    }
    return status == KLOG_OK;
}

static void work(pipeline *run, int stage) {
    klog_subscription jobs;
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    options.flags = KLOG_SUBSCRIBE_WORK;
    OK(klog_store_subscribe(store, stage == 0 ? "q" : "second", KLOG_NTS, "g", KLOG_NTS, &options, NULL, &jobs, &err));
    klog_txn txn;
    OK(klog_txn_begin(store, &txn, &err));
    while (run->started[stage]++ < 2 * run->backlog) {
        while (!handle(run, stage, txn, receive(jobs))) {
        }
    }
}

static void *take_part(void *argument) {
    pipeline *run = argument;
    const int number = run->threads++;
    if (number > 0) {
        work(run, number % 2);
        return NULL;
    }
    for (long sent = 0; sent < run->backlog; sent += BATCH) {
        OK(send_batch(NULL));
    }
    return NULL;
}

/* Returns the nanoseconds per job. A run without a backlog fills the store, and sets it. */
static double time_pipeline(pipeline *run, int64_t max_bytes) {
    static int serial;
    snprintf(dir, sizeof dir, "%s/klog-%d", root, serial++);
    klog_store_options options = KLOG_INIT(klog_store_options);
    options.max_bytes = max_bytes;
    OK(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
    klog_topic_options queue = KLOG_INIT(klog_topic_options);
    queue.groups = "g";
    OK(klog_store_declare(store, "q", KLOG_NTS, KLOG_TOPIC_QUEUE, &queue, NULL, &err));
    OK(klog_store_declare(store, "second", KLOG_NTS, KLOG_TOPIC_QUEUE, &queue, NULL, &err));
    declare("results", KLOG_TOPIC_TABLE);
    const klog_call at_once = {.timeout_ms = 0};
    long sent = 0;
    while ((run->backlog == 0 || sent < run->backlog) && send_batch(&at_once) == KLOG_OK) {
        sent += BATCH;
    }
    require(sent > 0, "send", "the store takes no job");
    run->backlog = sent;
    const double time = in_threads(1 + 2 * WORKERS, take_part, run);
    close_store();
    return time / (double)(2 * sent);
}

static void measure(const char *name, int uses_transactions, int passed_bytes) {
    for (int round = 0; round < ROUNDS; round++) {
        pipeline full = {.uses_transactions = uses_transactions, .passed_bytes = passed_bytes};
        const double own = time_pipeline(&full, limit);
        pipeline ample = {.uses_transactions = uses_transactions, .passed_bytes = passed_bytes, .backlog = full.backlog};
        add_round(name, 0.25, own, time_pipeline(&ample, 100 * limit));
    }
}

int main(int argc, char **argv) {
    limit = (argc > 2 ? strtol(argv[2], NULL, 10) : 100) * 1024 * 1024;
    require(argc > 1 && limit > 0, "usage", "full DIR [LIMIT_MIB]");
    root = argv[1];
    measure("sends that halve a job / ample space, ns", 0, JOB_BYTES / 2);
    measure("sends that double a job / ample space, ns", 0, 2 * JOB_BYTES);
    measure("transactions that halve a job / ample space, ns", 1, JOB_BYTES / 2);
    measure("transactions that double a job / ample space, ns", 1, 2 * JOB_BYTES);
    return report();
}
