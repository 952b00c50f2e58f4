/* Runs a function in a child process, and intercepts the system calls of all its threads with ptrace. */
#ifndef HOST_TRACER_H
#define HOST_TRACER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct call {
    pid_t thread;
    bool in_main_thread;
    long number;
    uint64_t args[6];
};

struct verdict {
    int error;         /* the errno to return, or 0 to leave the call alone */
    bool takes_effect; /* the call runs, and the error replaces its result if it succeeds */
};

typedef struct verdict (*interceptor)(const struct call *call);

/* Runs `body` with its standard error in the file "stderr". `intercept` is nullable, and sees every call except futex.
 * A hang, a panic and an abnormal exit are recorded as violations in the ledger. */
void run_child(void (*body)(void), interceptor intercept);

/* Return the target of a descriptor, and a string in the child's memory. Each is valid until the function's next call. */
const char *descriptor_target(const struct call *call, uint64_t fd);
const char *child_string(const struct call *call, uint64_t address);
long child_word(const struct call *call, uint64_t address);

#endif
