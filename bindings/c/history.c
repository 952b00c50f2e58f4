/*
 * Adds the new records of DIR to the history in TARGET, which keeps them for 90 days. Run it every minute, beside recorder.c.
 * Usage: history DIR TARGET
 */
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "history: %s\n", err.message);
        exit(1);
    }
}

int main(int argc, char **argv) {
    if (argc != 3 || argv[1][0] == '-') {
        fputs("Usage: history DIR TARGET\n", stderr);
        return 2;
    }
    klog_job job;
    const int64_t keep_ms = INT64_C(90) * 24 * 60 * 60 * 1000;
    must(klog_backup_start_keeping(argv[1], KLOG_NTS, argv[2], KLOG_NTS, 0, keep_ms, NULL, 0, &job, &err));
    must(klog_job_wait(job, -1, NULL, &err));
    klog_job_close(job);
    return 0;
}
