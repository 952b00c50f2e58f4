/*
 * Runs the generated steps of tests/native/c_matrix.rs on the smallest stack that klog.h allows, and after the C library has destroyed
 * the thread-local values of a thread that has run them before: in a key destructor, and at exit.
 */
#include <pthread.h>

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

static void at_exit(void) {
    run_round();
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
    return atexit(at_exit);
}
