#define _GNU_SOURCE
#include "tracer.h"

#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <sys/user.h>
#include <sys/wait.h>

#include "filter.h"
#include "ledger.h"
#include "require.h"

/* The child hangs if no klog call returns for this long. */
#ifndef HANG_SECONDS
#define HANG_SECONDS 90
#endif

typedef struct user_regs_struct registers;

/* Fails if the thread was killed in the meantime. */
static bool transfer(int request, pid_t thread, long set, void *data, size_t size) {
    struct iovec vector = {data, size};
    return ptrace(request, thread, set, &vector) == 0;
}

#if defined(__x86_64__)
#define RESULT(r) ((r).rax)
static struct call decode(const registers *r) {
    return (struct call){.number = (long)r->orig_rax, .args = {r->rdi, r->rsi, r->rdx, r->r10, r->r8, r->r9}};
}
static void skip_call(pid_t thread) { ptrace(PTRACE_POKEUSER, thread, offsetof(registers, orig_rax), -1L); }
#elif defined(__aarch64__)
#define RESULT(r) ((r).regs[0])
static struct call decode(const registers *r) {
    struct call call = {.number = (long)r->regs[8]};
    memcpy(call.args, r->regs, sizeof call.args);
    return call;
}
static void skip_call(pid_t thread) {
    int none = -1;
    transfer(PTRACE_SETREGSET, thread, NT_ARM_SYSTEM_CALL, &none, sizeof none);
}
#else
#error "the tracer supports x86-64 and aarch64"
#endif

const char *descriptor_target(const struct call *call, uint64_t fd) {
    static char target[PATH_MAX];
    char link[64];
    snprintf(link, sizeof link, "/proc/%d/fd/%d", call->thread, (int)fd);
    ssize_t length = readlink(link, target, sizeof target - 1);
    target[length < 0 ? 0 : length] = 0;
    return target;
}

long child_word(const struct call *call, uint64_t address) { return ptrace(PTRACE_PEEKDATA, call->thread, address, 0L); }

const char *child_string(const struct call *call, uint64_t address) {
    static char text[257];
    if (!address) return "";
    for (size_t at = 0; at + sizeof(long) < sizeof text; at += sizeof(long)) {
        long word = child_word(call, address + at);
        memcpy(text + at, &word, sizeof word);
    }
    return text;
}

/* The errno for the one call that runs before it fails. */
static int pending_error;

static void enter_call(pid_t child, pid_t thread, interceptor intercept) {
    registers r = {0};
    if (!transfer(PTRACE_GETREGSET, thread, NT_PRSTATUS, &r, sizeof r)) return;
    struct call call = decode(&r);
    call.thread = thread;
    call.in_main_thread = thread == child;
    struct verdict verdict = intercept(&call);
    /* A sync matters only for power loss, and would take most of the time. It succeeds without running. */
    bool is_sync = call.number == SYS_fsync || call.number == SYS_fdatasync;
    if (verdict.takes_effect) {
        pending_error = verdict.error;
    } else if (verdict.error || is_sync) {
        RESULT(r) = -(long)verdict.error;
        transfer(PTRACE_SETREGSET, thread, NT_PRSTATUS, &r, sizeof r);
        skip_call(thread);
    }
    ptrace(verdict.takes_effect ? PTRACE_SYSCALL : PTRACE_CONT, thread, 0L, 0L);
}

static void leave_call(pid_t thread) {
    registers r = {0};
    if (transfer(PTRACE_GETREGSET, thread, NT_PRSTATUS, &r, sizeof r) && (long)RESULT(r) >= 0) {
        RESULT(r) = -(long)pending_error;
        transfer(PTRACE_SETREGSET, thread, NT_PRSTATUS, &r, sizeof r);
    }
    ptrace(PTRACE_CONT, thread, 0L, 0L);
}

static pid_t start(void (*body)(void), bool traced) {
    pid_t child = fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        const int untraced[] = {SYS_futex};
        if (traced) {
            REQUIRE(ptrace(PTRACE_TRACEME, 0, 0L, 0L) == 0 && raise(SIGSTOP) == 0);
        }
        REQUIRE(dup2(open("stderr", O_WRONLY | O_CREAT | O_TRUNC, 0600), STDERR_FILENO) >= 0);
        if (traced) install_filter(untraced, COUNT(untraced), SECCOMP_RET_TRACE);
        body();
        _exit(0);
    }
    if (traced) {
        long options = PTRACE_O_TRACESECCOMP | PTRACE_O_TRACECLONE | PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL;
        REQUIRE(waitpid(child, NULL, 0) == child && ptrace(PTRACE_SETOPTIONS, child, 0L, options) == 0);
        ptrace(PTRACE_CONT, child, 0L, 0L);
    }
    return child;
}

static volatile sig_atomic_t idle_seconds;
static void count_second(int signal) {
    (void)signal;
    idle_seconds++;
}

/* Handles the child's stops until it ends. Returns its wait status. */
static int supervise(pid_t child, interceptor intercept) {
    for (int calls = -1;;) {
        if (calls != ledger->calls) {
            calls = ledger->calls;
            idle_seconds = 0;
        } else if (idle_seconds >= HANG_SECONDS) {
            violation("hang in phase '%s', in %s", ledger->phase_name, ledger->call);
            kill(child, SIGKILL);
        }
        int status;
        pid_t thread = waitpid(-1, &status, __WALL);
        if (thread < 0) {
            REQUIRE(errno == EINTR);
        } else if (!WIFSTOPPED(status)) {
            if (thread == child) return status;
        } else if (intercept && status >> 16 == PTRACE_EVENT_SECCOMP) {
            enter_call(child, thread, intercept);
        } else if (WSTOPSIG(status) == (SIGTRAP | 0x80)) {
            leave_call(thread);
        } else {
            bool caused_by_tracing = status >> 16 != 0 || WSTOPSIG(status) == SIGSTOP;
            ptrace(PTRACE_CONT, thread, 0L, caused_by_tracing ? 0L : (long)WSTOPSIG(status));
        }
    }
}

/* A panic in a background thread may show only on standard error. */
static void check_stderr(void) {
    char line[512];
    FILE *file = fopen("stderr", "r");
    REQUIRE(file);
    while (fgets(line, sizeof line, file)) {
        if (strstr(line, "panicked")) violation("%s", line);
    }
    fclose(file);
}

void run_child(void (*body)(void), interceptor intercept) {
    const struct sigaction action = {.sa_handler = count_second};
    const struct itimerval each_second = {{1, 0}, {1, 0}}, never = {{0, 0}, {0, 0}};
    pid_t child = start(body, intercept != NULL);
    REQUIRE(sigaction(SIGALRM, &action, NULL) == 0 && setitimer(ITIMER_REAL, &each_second, NULL) == 0);
    int status = supervise(child, intercept);
    REQUIRE(setitimer(ITIMER_REAL, &never, NULL) == 0);
    if (WIFSIGNALED(status)) violation("killed by signal '%s' in %s", strsignal(WTERMSIG(status)), ledger->call);
    else if (status != 0) violation("exit status %d in %s", WEXITSTATUS(status), ledger->call);
    check_stderr();
}
