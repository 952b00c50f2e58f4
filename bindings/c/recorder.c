/*
 * Records each line of standard input, and keeps the newest that fit in 10 MB. replay.c and follow.c print them.
 * Usage: recorder DIR
 */
#define _POSIX_C_SOURCE 200809L

#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "recorder: %s\n", err.message);
        exit(1);
    }
}

int main(int argc, char **argv) {
    if (argc != 2 || argv[1][0] == '-') {
        fputs("Usage: recorder DIR\n", stderr);
        return 2;
    }
    klog_manager manager;
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = (const char **)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    /* A recorder must keep running, so it gives up its oldest records, and damaged ones that it finds at its start. */
    options.properties = "klog.dir.max.bytes=10000000\n"
                         "klog.on.full=delete\n"
                         "klog.on.corruption=salvage";
    must(klog_manager_open(&options, &manager, &err));

    klog_log log;
    klog_log_options create = KLOG_INIT(klog_log_options);
    create.flags = KLOG_LOG_CREATE;
    must(klog_log_open(manager, "sample-lines", KLOG_NTS, 0, &create, &log, &err));

    char *line = NULL;
    size_t capacity = 0;
    ssize_t length;
    while ((length = getline(&line, &capacity, stdin)) > 0) {
        if (line[length - 1] == '\n') {
            length--;
        }
        must(klog_append_one(log, NULL, 0, line, (size_t)length, KLOG_TIMESTAMP_NOW, NULL, &err));
    }
    if (ferror(stdin)) {
        perror("recorder");
    }
    free(line);
    klog_log_close(log);
    must(klog_manager_close(manager, 0, -1, &err));
    return ferror(stdin) ? 1 : 0;
}
