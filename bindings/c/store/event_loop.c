/* A worker in a poll loop, which never waits for a job in a klog call. Another thread sends the jobs. Usage: event_loop DIR */
#define _POSIX_C_SOURCE 200809L
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "klog.h"

enum { JOBS = 3 };

static klog_store store;

static void must(klog_status status, const klog_error *err) {
    if (status != KLOG_OK) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err->message);
        _Exit(1);
    }
}

/* A send waits for its sync, so it does not belong on the loop's thread. */
static void *send_jobs(void *unused) {
    const char *names[JOBS] = {"resize", "index", "notify"};
    klog_error err = KLOG_INIT(klog_error);
    for (int i = 0; i < JOBS; i++) {
        const klog_record job = {.value = names[i], .value_len = strlen(names[i])};
        must(klog_store_send(store, "jobs", KLOG_NTS, &job, 1, NULL, NULL, &err), &err);
    }
    return unused;
}

/* Handles the jobs that are ready, and returns their number. After KLOG_ERR_WOULD_BLOCK, an event announces the next one. */
static int handle_ready_jobs(klog_subscription jobs) {
    const klog_call notify = {.timeout_ms = -1, .flags = KLOG_CALL_NOTIFY};
    klog_error err = KLOG_INIT(klog_error);
    klog_message job;
    for (int count = 0;; count++) {
        const klog_status status = klog_subscription_receive(jobs, &notify, &job, 1, NULL, &err);
        if (status == KLOG_ERR_WOULD_BLOCK) {
            return count;
        }
        must(status, &err);
        printf("%.*s\n", (int)job.record.value_len, (const char *)job.record.value);
        must(klog_store_ack(store, &job.delivery, NULL, &err), &err);
    }
}

/* The descriptor stays readable until the events are taken. With several topics, the "records" lines say which to try. */
static void take_events(void) {
    static char lines[1 << 16];
    const klog_call at_once = {.timeout_ms = 0};
    klog_error err = KLOG_INIT(klog_error);
    char *rest = NULL;
    const klog_status status = klog_store_events(store, &at_once, lines, sizeof lines, NULL, &err);
    if (status == KLOG_ERR_TIMED_OUT) {
        return;
    }
    must(status, &err);
    for (char *line = strtok_r(lines, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        if (strncmp(line, "warning\t", 8) == 0) {
            fprintf(stderr, "%s\n", line + 8);
        }
    }
}

int main(int argc, char **argv) {
    klog_error err = KLOG_INIT(klog_error);
    klog_store_options with_events = KLOG_INIT(klog_store_options);
    klog_subscribe_options work = KLOG_INIT(klog_subscribe_options);
    struct pollfd events = {.events = POLLIN};
    klog_subscription jobs;
    pthread_t sender;

    with_events.flags = KLOG_STORE_EVENTS;
    work.flags = KLOG_SUBSCRIBE_WORK;
    must(klog_store_open(argc > 1 ? argv[1] : "data", KLOG_NTS, &with_events, NULL, &store, &err), &err);
    must(klog_store_declare(store, "jobs", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, &err), &err);
    must(klog_store_subscribe(store, "jobs", KLOG_NTS, "images", KLOG_NTS, &work, NULL, &jobs, &err), &err);
    must(klog_store_fd(store, &events.fd, &err), &err);
    if (pthread_create(&sender, NULL, send_jobs, NULL) != 0) {
        return 1;
    }
    for (int done = handle_ready_jobs(jobs); done < JOBS; done += handle_ready_jobs(jobs)) {
        if (poll(&events, 1, -1) > 0) {
            take_events();
        }
    }
    pthread_join(sender, NULL);
    klog_subscription_close(jobs);
    must(klog_store_close(store, &err), &err);
    return 0;
}
