/*
 * Runs the generated steps of tests/native/c_matrix.rs on the smallest stack that klog.h allows, and after the C library has destroyed
 * the thread-local values of a thread that has run them before: in a key destructor, and at exit.
 */
#include <pthread.h>

#include "matrix.h"

static int rounds = 0;
static pthread_key_t late_key;

static void run_round(void) {
    all_steps();
    rounds++;
}

static void in_destructor(void *value) {
    /* The second call comes after the destructors of all other keys. */
    if (value == &rounds) {
        pthread_setspecific(late_key, &late_key);
    } else {
        run_round();
    }
}

static void *in_thread(void *unused) {
    run_round();
    pthread_setspecific(late_key, &rounds);
    return unused;
}

/* A child must not keep the lock of a directory that its parent has closed. */
static void fork_beside_a_manager(void) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    int until_closed[2];
    char byte;
    pid_t child;
    begin();
    child = pipe(until_closed) == 0 ? fork() : -1;
    if (child == 0) {
        close(until_closed[1]);
        _exit(read(until_closed[0], &byte, 1) == 0 ? 0 : 1);
    }
    expect(klog_manager_close(manager, 0, -1, &err), KLOG_OK, "a close after a fork");
    options.dirs = dirs;
    options.dir_count = 1;
    expect(klog_manager_open(&options, &manager, &err), KLOG_OK, "an open beside the child");
    end();
    close(until_closed[0]);
    close(until_closed[1]);
    reap(child);
}

static void at_exit(void) {
    run_round();
    fork_beside_a_manager();
    printf("%d rounds, %d wrong\n", rounds, wrong);
}

int main(int argc, char **argv) {
    pthread_attr_t small;
    pthread_t thread;
    if (argc != 2) {
        return 2;
    }
    root = argv[1];
    if (pthread_key_create(&late_key, in_destructor) != 0 || pthread_attr_init(&small) != 0 ||
        pthread_attr_setstacksize(&small, (size_t)128 << 10) != 0 || pthread_create(&thread, &small, in_thread, NULL) != 0 ||
        pthread_join(thread, NULL) != 0) {
        return 2;
    }
    run_round();
    fork_beside_a_manager();
    return atexit(at_exit);
}
