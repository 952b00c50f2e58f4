/* How long a worker's record stays valid, what a close costs its jobs, and what a fork inherits. Usage: workers CASE DIR */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "klog.h"

#define CHECK(condition) check((condition), #condition, __LINE__)
#define MUST(call) CHECK((call) == KLOG_OK)

enum { JOBS = 200, VALUE_BYTES = 3000, LARGE_BYTES = 900000, WORKERS = 4 };

static const char *dir;
static klog_store store;
static klog_subscription subscription;
static char value[LARGE_BYTES];

static void check(int holds, const char *what, int line) {
    if (!holds) {
        fprintf(stderr, "workers.c:%d: %s\n", line, what);
        _Exit(1);
    }
}

static void open_store(klog_store *out) {
    klog_store_options options = KLOG_INIT(klog_store_options);
    options.flags = KLOG_STORE_DEFER_SYNC;
    MUST(klog_store_open(dir, KLOG_NTS, &options, NULL, out, NULL));
    MUST(klog_store_declare(*out, "jobs", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, NULL));
}

static klog_status subscribe(int64_t time_limit_ms, klog_subscription *out) {
    static const int64_t delay_ms = 0;
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    options.flags = KLOG_SUBSCRIBE_WORK;
    options.attempts = 100000;
    options.delays_ms = &delay_ms;
    options.delay_count = 1;
    options.time_limit_ms = time_limit_ms;
    return klog_store_subscribe(store, "jobs", KLOG_NTS, "mail", KLOG_NTS, &options, NULL, out, NULL);
}

/* Each byte of the value and of the header is the job's offset. */
static void send_job(int offset, size_t bytes) {
    const klog_header header = {.key = "h", .key_len = 1, .value = value, .value_len = 1};
    const klog_record job = {.value = value, .value_len = bytes, .headers = &header, .header_count = 1};
    memset(value, offset, bytes);
    MUST(klog_store_send(store, "jobs", KLOG_NTS, &job, 1, NULL, NULL, NULL));
}

static void check_job(const klog_message *job) {
    memset(value, (int)job->record.offset, job->record.value_len);
    CHECK(memcmp(job->record.value, value, job->record.value_len) == 0);
    CHECK(job->record.header_count == 1 && memcmp(job->record.headers[0].value, value, 1) == 0);
}

static void *receive_all(void *jobs) {
    size_t count = 0;
    for (size_t at = 0; at < JOBS; at += count) {
        MUST(klog_subscription_receive(subscription, NULL, (klog_message *)jobs + at, at % 2 == 0 ? 1 : 3, &count, NULL));
    }
    return NULL;
}

/* The thread that has received the jobs receives others, and ends, before they are handled. */
static void handle_on_another_thread(void) {
    static klog_message jobs[JOBS + 3];
    pthread_t receiver;
    for (int offset = 0; offset <= JOBS + 3; offset++) {
        send_job(offset, VALUE_BYTES);
    }
    MUST(subscribe(0, &subscription));
    CHECK(pthread_create(&receiver, NULL, receive_all, jobs) == 0 && pthread_join(receiver, NULL) == 0);
    for (int at = 0; at < JOBS; at++) {
        check_job(&jobs[at]);
        if (at % 2 == 0) {
            MUST(klog_store_ack(store, &jobs[at].delivery, NULL, NULL));
        }
    }
    MUST(klog_subscription_receive(subscription, NULL, jobs, 1, NULL, NULL));
    MUST(klog_store_ack(store, &jobs[0].delivery, NULL, NULL));
    /* This fails the attempt of the only job that is left, whose handler may be another thread. */
    for (int at = 3; at < JOBS + 3; at++) {
        CHECK(jobs[at].delivery.attempt == 0 || klog_store_ack(store, &jobs[at].delivery, NULL, NULL) == KLOG_OK);
    }
    MUST(klog_store_nack(store, &jobs[0].delivery, KLOG_NACK_ABANDON, 0, "", 0, NULL, NULL));
    MUST(klog_store_close(store, NULL));
    /* An answered record lasts until the thread's next receive, and an unanswered one outlasts the store. */
    check_job(&jobs[0]);
    check_job(&jobs[1]);
    klog_subscription_close(subscription);
    check_job(&jobs[0]);
}

/* The jobs exceed the 256 MiB that a subscription keeps of those whose time limit has passed. */
static void hold_many_large_jobs(void) {
    static klog_message jobs[320];
    for (int offset = 0; offset < 320; offset++) {
        send_job(offset, LARGE_BYTES);
    }
    MUST(subscribe(3600000, &subscription));
    for (int at = 0; at < 320; at++) {
        MUST(klog_subscription_receive(subscription, NULL, &jobs[at], 1, NULL, NULL));
    }
    for (int at = 0; at < 320; at++) {
        check_job(&jobs[at]);
    }
    klog_subscription_close(subscription);
    MUST(klog_store_close(store, NULL));
}

static long peak_mib(void) {
    struct rusage usage;
    CHECK(getrusage(RUSAGE_SELF, &usage) == 0);
#ifdef __APPLE__
    return usage.ru_maxrss >> 20;
#else
    return usage.ru_maxrss >> 10;
#endif
}

static klog_status commit(const klog_message *job) {
    klog_txn txn;
    klog_status status;
    MUST(klog_txn_begin(store, &txn, NULL));
    MUST(klog_txn_ack(txn, &job->delivery, NULL));
    status = klog_txn_commit(txn, 0, NULL, NULL);
    klog_txn_close(txn);
    return status;
}

static void answer(const klog_message *job, int way) {
    if (way == 0) {
        MUST(klog_store_ack(store, &job->delivery, NULL, NULL));
    } else if (way == 1) {
        MUST(klog_store_nack(store, &job->delivery, KLOG_NACK_RETRY, 0, "", 0, NULL, NULL));
        return;
    } else {
        MUST(commit(job));
    }
    send_job(0, LARGE_BYTES);
}

/* Every kind of answer frees its record, and those that are left to their time limit are bounded. */
static void bound_the_memory(void) {
    klog_message job;
    send_job(0, LARGE_BYTES);
    MUST(subscribe(0, &subscription));
    for (int round = 0; round < 300; round++) {
        MUST(klog_subscription_receive(subscription, NULL, &job, 1, NULL, NULL));
        answer(&job, round % 3);
    }
    CHECK(peak_mib() < 80);
    klog_subscription_close(subscription);
    MUST(subscribe(1, &subscription));
    for (int round = 0; round < 150; round++) {
        klog_message again;
        MUST(klog_subscription_receive(subscription, NULL, &job, 1, NULL, NULL));
        MUST(klog_subscription_receive(subscription, NULL, &again, 1, NULL, NULL));
        CHECK(commit(&job) == KLOG_ERR_NOT_HELD);
        CHECK(klog_store_nack(store, &again.delivery, KLOG_NACK_RETRY, 0, "", 0, NULL, NULL) != KLOG_ERR_PANIC);
    }
    CHECK(peak_mib() < 80);
    for (int round = 0; round < 600; round++) {
        MUST(klog_subscription_receive(subscription, NULL, &job, 1, NULL, NULL));
    }
    CHECK(peak_mib() < 256 + 80);
    klog_subscription_close(subscription);
    MUST(klog_store_close(store, NULL));
}

static void work_on(klog_subscription jobs) {
    klog_message job;
    while (klog_subscription_receive(jobs, NULL, &job, 1, NULL, NULL) == KLOG_OK) {
        CHECK(job.delivery.attempt == 1);
        if (klog_store_ack(store, &job.delivery, NULL, NULL) != KLOG_OK) {
            return;
        }
    }
}

static void *work(void *unused) {
    work_on(subscription);
    return unused;
}

/* Keeps opening and closing subscriptions that hold a job. */
static void *come_and_go(void *unused) {
    const klog_call at_once = {0, {0}, 0, 0};
    klog_subscription own;
    klog_message job;
    while (subscribe(0, &own) == KLOG_OK) {
        CHECK(klog_subscription_receive(own, &at_once, &job, 1, NULL, NULL) != KLOG_OK || job.delivery.attempt == 1);
        klog_subscription_close(own);
    }
    return unused;
}

/* No job fails, so every delivery is a first attempt. In the second half, the workers' handle is a client of another. */
static void close_beside_workers(void) {
    static klog_record jobs[20000];
    klog_store owner = {0};
    for (int round = 0; round < 120; round++) {
        const struct timespec pause = {0, 1000000 + (round % 7 * 300000L)};
        pthread_t threads[WORKERS];
        if (round % 60 == 0) {
            MUST(klog_store_send(store, "jobs", KLOG_NTS, jobs, 20000, NULL, NULL, NULL));
        }
        if (round == 60) {
            owner = store;
            open_store(&store);
        }
        MUST(subscribe(0, &subscription));
        for (int at = 0; at < WORKERS; at++) {
            CHECK(pthread_create(&threads[at], NULL, at == 0 ? come_and_go : work, NULL) == 0);
        }
        nanosleep(&pause, NULL);
        MUST(klog_store_close(store, NULL));
        for (int at = 0; at < WORKERS; at++) {
            CHECK(pthread_join(threads[at], NULL) == 0);
        }
        klog_subscription_close(subscription);
        open_store(&store);
    }
    MUST(klog_store_close(store, NULL));
    MUST(klog_store_close(owner, NULL));
}

static void *send_few(void *client) {
    const klog_record job = {.value = "v", .value_len = 1};
    for (int count = 0; count < 3; count++) {
        MUST(klog_store_send(*(klog_store *)client, "jobs", KLOG_NTS, &job, 1, NULL, NULL, NULL));
    }
    return NULL;
}

/* Leaves the owner with many idle request threads. */
static void serve_a_burst(void) {
    pthread_t senders[32];
    klog_store clients[2];
    for (int at = 0; at < 2; at++) {
        MUST(klog_store_open(dir, KLOG_NTS, NULL, NULL, &clients[at], NULL));
    }
    for (int at = 0; at < 32; at++) {
        CHECK(pthread_create(&senders[at], NULL, send_few, &clients[at % 2]) == 0);
    }
    for (int at = 0; at < 32; at++) {
        CHECK(pthread_join(senders[at], NULL) == 0);
    }
    for (int at = 0; at < 2; at++) {
        MUST(klog_store_close(clients[at], NULL));
    }
}

/* The child's threads reuse the stacks of its parent's, so no list of sleepers may still refer to those. */
static void fork_beside_idle_threads(void) {
    const struct timespec until_idle = {0, 50000000};
    char other[600];
    int status = 1;
    pid_t child;
    serve_a_burst();
    nanosleep(&until_idle, NULL);
    child = fork();
    if (child == 0) {
        alarm(60);
        snprintf(other, sizeof other, "%s-child", dir);
        dir = other;
        open_store(&store);
        serve_a_burst();
        MUST(klog_store_close(store, NULL));
        _Exit(0);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    MUST(klog_store_close(store, NULL));
}

int main(int argc, char **argv) {
    CHECK(argc == 3);
    dir = argv[2];
    open_store(&store);
    if (strcmp(argv[1], "lifetime") == 0) {
        handle_on_another_thread();
    } else if (strcmp(argv[1], "held") == 0) {
        hold_many_large_jobs();
    } else if (strcmp(argv[1], "memory") == 0) {
        bound_the_memory();
    } else if (strcmp(argv[1], "fork") == 0) {
        fork_beside_idle_threads();
    } else {
        CHECK(strcmp(argv[1], "close") == 0);
        close_beside_workers();
    }
    return 0;
}
