/* A worker that sends mail. A job that keeps failing becomes a dead letter. Usage: jobs DIR */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

/* Exits after an error. Returns 0 at the end of a subscription. */
static int must(klog_status status) {
    if (status != KLOG_OK && status != KLOG_ERR_END) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

/* Any number of processes can run this at once, and so can threads that each have their own klog_error. */
static int work(klog_store store) {
    const int64_t delay_ms = 10;
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_subscription jobs;
    klog_message job;
    int sent = 0;

    options.flags = KLOG_SUBSCRIBE_WORK | KLOG_SUBSCRIBE_STOP_AT_END;
    options.attempts = 3;
    options.delays_ms = &delay_ms;
    options.delay_count = 1;
    must(klog_store_subscribe(store, "jobs", KLOG_NTS, "mail", KLOG_NTS, &options, NULL, &jobs, &err));
    while (must(klog_subscription_receive(jobs, NULL, &job, 1, NULL, &err))) {
        if (job.record.value != NULL && memchr(job.record.value, '@', job.record.value_len) != NULL) {
            sent++;
            must(klog_store_ack(store, &job.delivery, NULL, &err));
        } else {
            must(klog_store_nack(store, &job.delivery, KLOG_NACK_RETRY, 0, "invalid address", KLOG_NTS, NULL, &err));
        }
    }
    klog_subscription_close(jobs);
    return sent;
}

int main(int argc, char **argv) {
    const char *addresses[] = {"alice@example.com", "nobody", "bob@example.com"};
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_store_options bounded = KLOG_INIT(klog_store_options);
    klog_store store;
    klog_subscription dead;
    klog_message letter;

    bounded.max_bytes = 100 << 20;
    must(klog_store_open(argc > 1 ? argv[1] : "data", KLOG_NTS, &bounded, NULL, &store, &err));
    must(klog_store_declare(store, "jobs", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, &err));
    for (int i = 0; i < 3; i++) {
        const klog_record job = {.value = addresses[i], .value_len = strlen(addresses[i])};
        must(klog_store_send(store, "jobs", KLOG_NTS, &job, 1, NULL, NULL, &err));
    }
    printf("sent %d mails\n", work(store));

    options.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(klog_store_subscribe(store, "jobs.dead.mail", KLOG_NTS, "", 0, &options, NULL, &dead, &err));
    while (must(klog_subscription_receive(dead, NULL, &letter, 1, NULL, &err))) {
        printf("dead letter: %.*s\n", (int)letter.record.value_len, (const char *)letter.record.value);
    }
    klog_subscription_close(dead);
    must(klog_store_close(store, &err));
    return 0;
}
