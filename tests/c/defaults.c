/* The threads, warnings, syncs and retention of the default options. Each case of the table runs in a child process. Usage: defaults DIR */
#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

/* Standard error is under test, so failures go to standard output. */
static void check(int condition, const char *what, int line) {
    if (!condition) {
        printf("line %d: %s: %s\n", line, what, err.message);
        exit(1);
    }
}

#define CHECK(condition) check((condition), #condition, __LINE__)
#define MUST(call) CHECK((call) == KLOG_OK)

typedef enum { READABLE, BROKEN, FULL, CLOSED } pipe_state;

typedef struct {
    const char *config;
    uint32_t flags;
    pipe_state pipe;
    int has_threads;
    int warnings;
} test_case;

static const test_case cases[] = {
    {"", 0, READABLE, 1, 1},
    {"", KLOG_OPEN_APPLICATION, READABLE, 1, 1},
    {"klog.defaults=application", 0, READABLE, 1, 1},
    {"klog.defaults=kafka", 0, READABLE, 1, 1},
    {"", KLOG_OPEN_QUIET, READABLE, 1, 0},
    {"", KLOG_OPEN_NO_BACKGROUND, READABLE, 0, 1},
    {"", KLOG_OPEN_MANUAL_CLOCK, READABLE, 0, 1},
    {"", KLOG_OPEN_READ_ONLY, READABLE, 0, 0},
    {"", KLOG_OPEN_CONSUMER, READABLE, 0, 0},
    {"", 0, BROKEN, 1, 0},
    {"", 0, FULL, 1, 0},
    {"", 0, CLOSED, 1, 0},
};

static klog_manager_options options_of(const char *const *dir, uint32_t flags) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    options.dirs = dir;
    options.dir_count = 1;
    options.flags = flags;
    return options;
}

/* Leaves a log that the next open recovers, with a warning. */
static void crash(const char *dir) {
    klog_manager_options options = options_of(&dir, KLOG_OPEN_CREATE_DIRS);
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_manager manager;
    klog_log log;
    create.flags = KLOG_LOG_CREATE;
    MUST(klog_manager_open(&options, &manager, &err));
    MUST(klog_log_open(manager, "orders", KLOG_NTS, 0, &create, &log, &err));
    MUST(klog_append_one(log, "k", 1, "v", 1, KLOG_TIMESTAMP_NOW, NULL, &err));
    klog_log_close(log);
    MUST(klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, &err));
}

static int count_threads(void) {
    DIR *tasks = opendir("/proc/self/task");
    int count = 0;
    CHECK(tasks != NULL);
    for (const struct dirent *task = readdir(tasks); task != NULL; task = readdir(tasks)) {
        count += task->d_name[0] != '.';
    }
    closedir(tasks);
    return count;
}

/* Threads that were joined stay listed for a moment. The alarm ends a wait for one that remains. */
static void await_at_most(int threads) {
    while (count_threads() > threads) {
        sched_yield();
    }
}

/* Replaces standard error with a blocking pipe, and returns the end to read from. */
static int redirect_stderr(pipe_state state) {
    int ends[2];
    CHECK(pipe(ends) == 0);
    if (state == BROKEN) {
        close(ends[0]);
    } else if (state == FULL) {
        const char filler[512] = {0};
        CHECK(fcntl(ends[1], F_SETFL, O_NONBLOCK) == 0);
        while (write(ends[1], filler, sizeof filler) > 0) {
        }
        CHECK(fcntl(ends[1], F_SETFL, 0) == 0);
    }
    CHECK(dup2(ends[1], STDERR_FILENO) == STDERR_FILENO);
    close(ends[1]);
    if (state == CLOSED) {
        close(STDERR_FILENO);
    }
    return ends[0];
}

static void expect_warnings(int from, int expected) {
    FILE *printed = fdopen(from, "r");
    char line[4096];
    int count = 0;
    CHECK(printed != NULL);
    close(STDERR_FILENO);
    for (; fgets(line, sizeof line, printed) != NULL; count++) {
        check(strstr(line, "klog: recovered: orders-0: ") == line, line, __LINE__);
    }
    fclose(printed);
    CHECK(count == expected);
}

static void run(const test_case *test, const char *dir) {
    /* The test runner ignores SIGPIPE, which a child inherits. */
    signal(SIGPIPE, SIG_DFL);
    alarm(60);
    crash(dir);
    const int printed = redirect_stderr(test->pipe);
    klog_manager_options options = options_of(&dir, test->flags);
    klog_manager manager;
    MUST(klog_config_create(KLOG_CONFIG_BROKER, &options.config, &err));
    MUST(klog_config_load(options.config, test->config, KLOG_NTS, &err));
    await_at_most(1);
    MUST(klog_manager_open(&options, &manager, &err));
    klog_config_close(options.config);
    /* A file with that descriptor would receive the warnings. */
    CHECK(test->pipe != CLOSED || fcntl(STDERR_FILENO, F_GETFD) == -1);
    if (test->has_threads) {
        CHECK(count_threads() > 1);
    } else {
        /* A reader has a thread that releases deleted files. */
        await_at_most(test->flags & (KLOG_OPEN_READ_ONLY | KLOG_OPEN_CONSUMER) ? 2 : 1);
    }
    MUST(klog_manager_close(manager, 0, -1, &err));
    if (test->has_threads) {
        await_at_most(1);
    }
    if (test->pipe == READABLE) {
        expect_warnings(printed, test->warnings);
    }
}

static klog_log append_to_new_log(klog_manager manager, const char *topic, const char *properties) {
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_log log;
    create.flags = KLOG_LOG_CREATE;
    MUST(klog_config_create(KLOG_CONFIG_TOPIC, &create.config, &err));
    MUST(klog_config_load(create.config, properties, KLOG_NTS, &err));
    MUST(klog_log_open(manager, topic, KLOG_NTS, 0, &create, &log, &err));
    klog_config_close(create.config);
    MUST(klog_append_one(log, "k", 1, "v", 1, KLOG_TIMESTAMP_NOW, NULL, &err));
    return log;
}

static void an_append_is_synced_in_the_background(const char *dir) {
    klog_manager_options options = options_of(&dir, KLOG_OPEN_CREATE_DIRS);
    klog_log_info info = KLOG_INIT(klog_log_info);
    klog_manager manager;
    MUST(klog_manager_open(&options, &manager, &err));
    const klog_log log = append_to_new_log(manager, "synced", "");
    for (int round = 0; round < 2000 && info.recovery_point < 1; round++) {
        poll(NULL, 0, 10);
        MUST(klog_log_get_info(log, &info, &err));
    }
    CHECK(info.recovery_point == 1);
    klog_log_close(log);
    MUST(klog_manager_close(manager, 0, -1, &err));
}

static void a_codec_deletes_nothing(const char *dir) {
    klog_manager_options options = options_of(&dir, KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_MANUAL_CLOCK);
    klog_log_info info = KLOG_INIT(klog_log_info);
    klog_manager manager;
    options.now_ms = INT64_C(1700000000000);
    MUST(klog_manager_open(&options, &manager, &err));
    const klog_log log = append_to_new_log(manager, "codec", "compression.type=lz4");
    MUST(klog_tick(manager, options.now_ms + 8 * INT64_C(86400000), 0, NULL, &err));
    MUST(klog_retain(manager, log, 0, NULL, &err));
    MUST(klog_log_get_info(log, &info, &err));
    CHECK(info.log_start_offset == 0 && info.log_end_offset == 1);
    klog_log_close(log);
    MUST(klog_manager_close(manager, 0, -1, &err));
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    for (size_t n = 0; n < sizeof cases / sizeof *cases; n++) {
        char dir[4096];
        snprintf(dir, sizeof dir, "%s/%zu", argv[1], n);
        const pid_t child = fork();
        if (child == 0) {
            run(&cases[n], dir);
            return 0;
        }
        int status = 0;
        CHECK(child > 0 && waitpid(child, &status, 0) == child);
        if (status != 0) {
            printf("case %zu ended with wait status %d\n", n, status);
            return 1;
        }
    }

    const char *dir = argv[1];
    klog_manager_options both = options_of(&dir, KLOG_OPEN_NO_BACKGROUND);
    klog_manager manager;
    both.background_threads = 1;
    CHECK(klog_manager_open(&both, &manager, &err) == KLOG_ERR_INVALID_ARGUMENT);

    char fresh[4096];
    snprintf(fresh, sizeof fresh, "%s/defaults", argv[1]);
    an_append_is_synced_in_the_background(fresh);
    a_codec_deletes_nothing(fresh);
    return 0;
}
