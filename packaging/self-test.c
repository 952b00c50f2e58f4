/* Checks what klog needs from the operating system, on the machine where it runs. Usage: klog-self-test [CHECK...]
 *
 * It works in a new directory in $TMPDIR, which it deletes. Each check has a process of its own, with 256 descriptors. */
#define _XOPEN_SOURCE 700
#define _DARWIN_C_SOURCE
#include <fcntl.h>
#include <ftw.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "klog.h"

enum { DESCRIPTORS = 256, SECONDS_PER_CHECK = 120, PATH_BYTES = 1024 };

static _Thread_local klog_error err = KLOG_INIT(klog_error);

#define EXPECT(condition) expect(condition, #condition, __LINE__)
#define MUST(call) expect((call) == KLOG_OK, #call, __LINE__)

static void expect(int holds, const char *text, int line) {
    if (!holds) {
        fprintf(stderr, "line %d: %s\nklog's last error: %s\n", line, text, err.message);
        _exit(1);
    }
}

static void sleep_ms(long ms) {
    const struct timespec time = {ms / 1000, ms % 1000 * 1000000};
    nanosleep(&time, NULL);
}

static int succeeds(pid_t child) {
    int status = 0;
    EXPECT(child > 0 && waitpid(child, &status, 0) == child);
    if (WIFSIGNALED(status)) {
        fprintf(stderr, "process %ld ended with signal %d\n", (long)child, WTERMSIG(status));
    }
    return status == 0;
}

/* Opens a store with the table "table" and the queue "queue". */
static klog_store open_store(const char *dir, uint32_t flags) {
    klog_store_options options = KLOG_INIT(klog_store_options);
    klog_store store;
    options.flags = flags;
    MUST(klog_store_open(dir, KLOG_NTS, &options, NULL, &store, &err));
    MUST(klog_store_declare(store, "table", KLOG_NTS, KLOG_TOPIC_TABLE, NULL, NULL, &err));
    MUST(klog_store_declare(store, "queue", KLOG_NTS, KLOG_TOPIC_QUEUE, NULL, NULL, &err));
    return store;
}

static void send_to(klog_store store, const char *topic, const char *value) {
    const klog_record record = {.key = "key", .key_len = 3, .value = value, .value_len = strlen(value)};
    MUST(klog_store_send(store, topic, KLOG_NTS, &record, 1, NULL, NULL, &err));
}

static void expect_value(klog_store store, const char *value) {
    klog_message found;
    MUST(klog_store_get(store, "table", KLOG_NTS, "key", 3, NULL, &found, &err));
    EXPECT(found.record.value_len == strlen(value) && memcmp(found.record.value, value, strlen(value)) == 0);
}

/* Returns once another process owns the store. That process ends when it is killed, or with this one. */
static pid_t start_owner(const char *dir, uint32_t flags) {
    int ends[2];
    char byte = 0;
    const pid_t parent = getpid();
    EXPECT(pipe(ends) == 0);
    const pid_t owner = fork();
    if (owner == 0) {
        open_store(dir, flags);
        EXPECT(write(ends[1], &byte, 1) == 1);
        while (getppid() == parent) {
            sleep_ms(50);
        }
        _exit(0);
    }
    close(ends[1]);
    EXPECT(owner > 0 && read(ends[0], &byte, 1) == 1);
    close(ends[0]);
    return owner;
}

static void kill_owner(pid_t owner) { EXPECT(kill(owner, SIGKILL) == 0 && waitpid(owner, NULL, 0) == owner); }

static void reopen(const char *dir) {
    klog_store store = open_store(dir, 0);
    send_to(store, "table", "kept");
    MUST(klog_store_close(store, &err));
    store = open_store(dir, 0);
    expect_value(store, "kept");
    MUST(klog_store_verify(store, NULL, &err));
    MUST(klog_store_close(store, &err));
}

/* The path is longer than a socket's address, and the record is larger than its buffer. */
static void second_process(const char *dir) {
    static char value[900000];
    char long_dir[2 * PATH_BYTES];
    EXPECT(mkdir(dir, 0700) == 0);
    snprintf(long_dir, sizeof long_dir, "%s/%0160d", dir, 0);
    memset(value, 'x', sizeof value - 1);
    const pid_t owner = start_owner(long_dir, 0);
    const klog_store store = open_store(long_dir, 0);
    send_to(store, "table", value);
    expect_value(store, value);
    MUST(klog_store_close(store, &err));
    kill_owner(owner);
}

static void killed_owner(const char *dir) {
    const pid_t owner = start_owner(dir, 0);
    const klog_store store = open_store(dir, 0);
    send_to(store, "table", "before");
    kill_owner(owner);
    expect_value(store, "before");
    send_to(store, "table", "after");
    MUST(klog_store_verify(store, NULL, &err));
    MUST(klog_store_close(store, &err));
}

/* Parent and child load several logs on the same thread. */
static void forked_owner(const char *dir) {
    reopen(dir);
    const pid_t child = fork();
    if (child == 0) {
        alarm(SECONDS_PER_CHECK);
        reopen(dir);
        _exit(0);
    }
    EXPECT(succeeds(child));
}

static void lock_holder(const char *dir) {
    char named[32];
    klog_store store;
    const pid_t owner = start_owner(dir, KLOG_STORE_EXCLUSIVE);
    snprintf(named, sizeof named, "process %ld (", (long)owner);
    EXPECT(klog_store_open(dir, KLOG_NTS, NULL, NULL, &store, &err) == KLOG_ERR_DIR_LOCKED);
    EXPECT(strstr(err.message, named) != NULL);
    kill_owner(owner);
}

static void *receive_one(void *subscription) {
    klog_message message;
    MUST(klog_subscription_receive(*(klog_subscription *)subscription, NULL, &message, 1, NULL, &err));
    return NULL;
}

/* Waiting threads leave descriptors to the application, and all of them wake up. */
static void many_waiters(const char *dir) {
    enum { THREADS = 200, OWN_FILES = 100 };
    klog_subscription readers[THREADS];
    pthread_t threads[THREADS];
    const klog_store store = open_store(dir, 0);
    for (int i = 0; i < THREADS; i++) {
        MUST(klog_store_subscribe(store, "queue", KLOG_NTS, "", 0, NULL, NULL, &readers[i], &err));
        EXPECT(pthread_create(&threads[i], NULL, receive_one, &readers[i]) == 0);
    }
    sleep_ms(500);
    for (int i = 0; i < OWN_FILES; i++) {
        EXPECT(open("/dev/null", O_RDONLY) >= 0);
    }
    send_to(store, "queue", "wake up");
    for (int i = 0; i < THREADS; i++) {
        EXPECT(pthread_join(threads[i], NULL) == 0);
    }
    MUST(klog_store_close(store, &err));
}

static klog_cancel cancel;

/* NOLINTNEXTLINE(bugprone-signal-handler): klog.h allows this call in a handler. */
static void fire(int number) { (void)number, klog_cancel_fire(cancel); }

static void *signal_soon(void *unused) {
    sleep_ms(100);
    raise(SIGUSR1);
    return unused;
}

static void cancel_in_signal(const char *dir) {
    klog_call call = {0};
    klog_subscription reader;
    klog_message message;
    pthread_t thread;
    const klog_store store = open_store(dir, 0);
    MUST(klog_cancel_create(&cancel, &err));
    MUST(klog_store_subscribe(store, "queue", KLOG_NTS, "", 0, NULL, NULL, &reader, &err));
    EXPECT(signal(SIGUSR1, fire) != SIG_ERR);
    EXPECT(pthread_create(&thread, NULL, signal_soon, NULL) == 0);
    call.cancel = cancel;
    call.timeout_ms = -1;
    EXPECT(klog_subscription_receive(reader, &call, &message, 1, NULL, &err) == KLOG_ERR_CANCELLED);
    EXPECT(pthread_join(thread, NULL) == 0);
    MUST(klog_store_close(store, &err));
}

static double now_ms(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec * 1e3 + (double)time.tv_nsec / 1e6;
}

static void time_sends(const char *dir, const char *plain_fsync) {
    enum { SENDS = 50 };
    EXPECT(setenv("KLOG_PLAIN_FSYNC", plain_fsync, 1) == 0);
    const klog_store store = open_store(dir, 0);
    const double start = now_ms();
    for (int i = 0; i < SENDS; i++) {
        send_to(store, "table", "timed");
    }
    printf("KLOG_PLAIN_FSYNC=%s: %.2f ms per send\n", plain_fsync, (now_ms() - start) / SENDS);
    expect_value(store, "timed");
    MUST(klog_store_close(store, &err));
}

static void full_sync(const char *dir) { time_sends(dir, "0"); }
static void plain_fsync(const char *dir) { time_sends(dir, "1"); }

#define CHECK(name) {#name, name}
static const struct check {
    const char *name;
    void (*run)(const char *dir);
} checks[] = {CHECK(reopen),       CHECK(second_process),   CHECK(killed_owner), CHECK(forked_owner), CHECK(lock_holder),
              CHECK(many_waiters), CHECK(cancel_in_signal), CHECK(full_sync),    CHECK(plain_fsync)};
enum { CHECKS = sizeof checks / sizeof *checks };

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *place) {
    (void)status, (void)kind, (void)place;
    return remove(path);
}

static int passes(const char *name) {
    const char *temporary = getenv("TMPDIR");
    const struct check *check = checks;
    char root[PATH_BYTES], dir[PATH_BYTES + 8];
    while (check < checks + CHECKS && strcmp(check->name, name) != 0) {
        check++;
    }
    if (check == checks + CHECKS) {
        fprintf(stderr, "unknown check %s; without arguments, all checks run\n", name);
        return 0;
    }
    snprintf(root, sizeof root, "%s/klog-self-test-XXXXXX", temporary && *temporary ? temporary : "/tmp");
    if (!mkdtemp(root)) {
        perror("cannot create a directory in TMPDIR");
        return 0;
    }
    snprintf(dir, sizeof dir, "%s/store", root);
    const pid_t child = fork();
    if (child == 0) {
        const struct rlimit limit = {DESCRIPTORS, DESCRIPTORS};
        setrlimit(RLIMIT_NOFILE, &limit);
        alarm(SECONDS_PER_CHECK);
        check->run(dir);
        _exit(0);
    }
    const int has_passed = succeeds(child);
    nftw(root, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
    return has_passed;
}

int main(int argc, char **argv) {
    struct utsname system;
    const int count = argc > 1 ? argc - 1 : CHECKS;
    int failed = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    EXPECT(uname(&system) == 0);
    printf("klog %s on %s %s %s\n", klog_version_string(), system.sysname, system.release, system.machine);
    for (int i = 0; i < count; i++) {
        const char *name = argc > 1 ? argv[i + 1] : checks[i].name;
        const int has_passed = passes(name);
        printf("test %s ... %s\n", name, has_passed ? "ok" : "FAILED");
        failed += !has_passed;
    }
    printf("test result: %s. %d passed; %d failed\n", failed ? "FAILED" : "ok", count - failed, failed);
    return failed != 0;
}
