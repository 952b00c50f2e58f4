/* Jobs whose system calls tests/run/system-calls counts.
 *
 * Usage: jobs fill DIR COUNT     sends jobs
 *        jobs work DIR COUNT     finishes that many, as the owner or as its client
 *        jobs own DIR            prints a line once it owns the store, and serves clients until its input ends */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

enum { JOB_BYTES = 200, BATCH_JOBS = 100 };

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        (void)fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
}

static void fill(klog_store store, long count) {
    static const char value[JOB_BYTES] = {0};
    klog_record batch[BATCH_JOBS];
    for (int i = 0; i < BATCH_JOBS; i++) {
        batch[i] = (klog_record){.value = value, .value_len = sizeof value};
    }
    must(klog_store_declare(store, "jobs", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, &err));
    /* One more batch, so that the last acknowledgement also gets a job. */
    for (long sent = 0; sent <= count; sent += BATCH_JOBS) {
        must(klog_store_send(store, "jobs", KLOG_NTS, batch, BATCH_JOBS, NULL, NULL, &err));
    }
}

static void work(klog_store store, long count) {
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_subscription jobs;
    klog_message job;
    options.flags = KLOG_SUBSCRIBE_WORK;
    must(klog_store_subscribe(store, "jobs", KLOG_NTS, "workers", KLOG_NTS, &options, NULL, &jobs, &err));
    size_t received = 0;
    for (long done = 0; done < count; done++) {
        if (received == 0) {
            must(klog_subscription_receive(jobs, NULL, &job, 1, NULL, &err));
        }
        const klog_delivery finished = job.delivery;
        must(klog_subscription_ack_and_receive(jobs, &finished, 1, &job, &received, &err));
    }
    klog_subscription_close(jobs);
}

int main(int argc, char **argv) {
    if (argc < 3) {
        return 2;
    }
    const long count = argc > 3 ? strtol(argv[3], NULL, 10) : 0;
    klog_store store;
    must(klog_store_open(argv[2], KLOG_NTS, NULL, NULL, &store, &err));
    if (strcmp(argv[1], "fill") == 0) {
        fill(store, count);
    } else if (strcmp(argv[1], "work") == 0) {
        work(store, count);
    } else if (puts("ready") != EOF && fflush(stdout) == 0) {
        while (getchar() != EOF) {
        }
    }
    must(klog_store_close(store, &err));
    return 0;
}
