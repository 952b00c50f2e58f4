/* Usage: forked DIR log|store
 *
 * Forks while many threads wait for klog's locks. Each child opens a directory of its own and writes from many threads, which
 * reuse the stacks of the parent's waiters. A lock that still refers to those waiters hangs or crashes the child. */
#define _GNU_SOURCE
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "klog.h"
#include "require.h"

#ifndef HANG_SECONDS
#define HANG_SECONDS 90
#endif

enum { TARGETS = 12, THREADS = 4 * TARGETS, CHILDREN = 10, WRITES = 8, STACK_BYTES = 512 * 1024 };

static bool use_store, stalled;
static struct target {
    klog_log log;
    klog_store store;
} targets[TARGETS];
static pthread_t threads[THREADS];

static void stall_writes(bool value) { __atomic_store_n(&stalled, value, __ATOMIC_SEQ_CST); }

/* Replaces libc's function with a slow one. klog holds a lock while it writes, so other threads go to sleep on that lock. */
ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t position) {
    usleep(200);
    while (__atomic_load_n(&stalled, __ATOMIC_SEQ_CST)) usleep(2000);
    return syscall(SYS_pwrite64, fd, bytes, size, position);
}

static void open_logs(const char *dir) {
    klog_manager manager;
    klog_manager_options options = {.struct_size = sizeof options, .dirs = &dir, .dir_count = 1};
    klog_log_options create = {.struct_size = sizeof create, .flags = KLOG_LOG_CREATE};
    REQUIRE(klog_manager_open(&options, &manager, NULL) == KLOG_OK);
    for (int i = 0; i < TARGETS; i++) REQUIRE(klog_log_open(manager, "events", KLOG_NTS, i, &create, &targets[i].log, NULL) == KLOG_OK);
}

static void open_stores(const char *dir) {
    for (int i = 0; i < TARGETS; i++) {
        char path[64];
        klog_store_options options = {.struct_size = sizeof options, .flags = i % 2 ? KLOG_STORE_DEFER_SYNC : 0};
        snprintf(path, sizeof path, "%s/%d", dir, i);
        REQUIRE(klog_store_open(path, KLOG_NTS, &options, NULL, &targets[i].store, NULL) == KLOG_OK);
        REQUIRE(klog_store_declare(targets[i].store, "events", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, NULL) == KLOG_OK);
    }
}

static void open_targets(const char *dir) {
    REQUIRE(mkdir(dir, 0700) == 0);
    if (use_store) open_stores(dir);
    else open_logs(dir);
}

static void *write_records(void *argument) {
    const struct target *target = argument;
    const klog_record record = {.value = "value", .value_len = 5};
    for (int i = 0; i < WRITES; i++) {
        if (use_store) REQUIRE(klog_store_send(target->store, "events", KLOG_NTS, &record, 1, NULL, NULL, NULL) == KLOG_OK);
        else REQUIRE(klog_append(target->log, &record, 1, NULL, NULL, NULL) == KLOG_OK);
    }
    return NULL;
}

static void start_writers(void) {
    pthread_attr_t attributes;
    REQUIRE(pthread_attr_init(&attributes) == 0 && pthread_attr_setstacksize(&attributes, STACK_BYTES) == 0);
    for (int i = 0; i < THREADS; i++) REQUIRE(pthread_create(&threads[i], &attributes, write_records, &targets[i % TARGETS]) == 0);
    pthread_attr_destroy(&attributes);
}

static void join_writers(void) {
    for (int i = 0; i < THREADS; i++) REQUIRE(pthread_join(threads[i], NULL) == 0);
}

static void write_in_child(int number) {
    char dir[32];
    alarm(HANG_SECONDS);
    snprintf(dir, sizeof dir, "child-%d", number);
    open_targets(dir);
    start_writers();
    join_writers();
    _exit(0);
}

int main(int argc, char **argv) {
    REQUIRE(argc == 3 && mkdir(argv[1], 0700) == 0 && chdir(argv[1]) == 0);
    use_store = strcmp(argv[2], "store") == 0;
    open_targets("parent");
    for (int number = 0; number < CHILDREN; number++) {
        alarm(2 * HANG_SECONDS);
        stall_writes(true);
        start_writers();
        usleep(50000);
        pid_t child = fork();
        REQUIRE(child >= 0);
        stall_writes(false);
        if (child == 0) write_in_child(number);
        join_writers();
        int status;
        REQUIRE(waitpid(child, &status, 0) == child);
        if (status == 0) continue;
        bool hung = WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM;
        fprintf(stderr, "child %d %s (wait status %d)\n", number, hung ? "hung" : "failed", status);
        return 1;
    }
    return 0;
}
