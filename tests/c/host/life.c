/* Runs a life cycle in child processes, and checks that klog never kills or hangs its host.
 *
 *     life DIR log|background|store errors|interrupts|blocks FIRST_SEED COUNT
 *     life DIR log|background|store mappings|hardened
 *
 * In every run, the child must exit normally, without a panic or a wrong record. No klog call may fail unless an errno other
 * than EINTR was injected or a timeout is set. A second child then opens the directory without faults, and must find every
 * acknowledged record. DIR must not exist. The files of a failed run remain in it. */
#define _GNU_SOURCE
#include <ftw.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cycle.h"
#include "filter.h"
#include "inject.h"
#include "plan.h"
#include "require.h"

static const struct cycle *const cycles[] = {&log_cycle, &background_cycle, &store_cycle, NULL};
static const klog_call brief = {.timeout_ms = 300};
static const struct mode {
    const char *name;
    interceptor intercept;
    void (*prepare)(void);
    const klog_call *store_call; /* for the runs with a seed */
} modes[] = {
    {"errors", .intercept = fail_one_call},
    {"interrupts", .intercept = interrupt_one_call},
    /* A store's calls wait until its disk works again, which here it never does. So they need a timeout. */
    {"blocks", .intercept = fail_one_block, .store_call = &brief},
    {"mappings", .intercept = forbid_mappings},
    {"hardened", .prepare = install_service_filter},
};
static const struct cycle *cycle;
static const struct mode *mode;
static bool has_timeouts;

static void run_cycle(void) {
    if (mode->prepare) mode->prepare();
    if (has_timeouts) {
        store_call = mode->store_call;
    }
    cycle->run();
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *position) {
    (void)status, (void)type, (void)position;
    return remove(path);
}

/* Prints and clears the violation of the latest child. Returns true if there is none. */
static bool judge(const char *name, const char *stage, bool calls_may_fail) {
    if (!calls_may_fail && ledger->first_error[0]) violation("%s", ledger->first_error);
    bool passed = !ledger->violation[0];
    if (!passed) {
        printf("%s %s %s: %s\n  %s: %s\n", cycle->name, mode->name, name, fault.description, stage, ledger->violation);
        char line[TEXT_MAX];
        FILE *output = fopen("stderr", "r");
        REQUIRE(output);
        for (int i = 0; i < 20 && fgets(line, sizeof line, output); i++) printf("  | %s", line);
        fclose(output);
        fflush(stdout);
    }
    ledger->violation[0] = ledger->first_error[0] = 0;
    return passed;
}

static bool run_in(const char *name) {
    REQUIRE(mkdir(name, 0700) == 0 && chdir(name) == 0);
    reset_ledger();
    fault = (struct fault){.description = "no fault"};
    run_child(run_cycle, mode->intercept);
    bool passed = judge(name, "life cycle", has_timeouts || (fault.error != 0 && fault.error != EINTR));
    run_child(cycle->read_back, NULL);
    if (!judge(name, "reopen without faults", false)) passed = false;
    REQUIRE(chdir("..") == 0);
    if (passed) REQUIRE(nftw(name, remove_entry, 16, FTW_DEPTH | FTW_PHYS) == 0);
    return passed;
}

int main(int argc, char **argv) {
    REQUIRE(argc == 4 || argc == 6);
    for (int i = 0; cycles[i]; i++) {
        if (strcmp(argv[2], cycles[i]->name) == 0) cycle = cycles[i];
    }
    for (int i = 0; i < COUNT(modes); i++) {
        if (strcmp(argv[3], modes[i].name) == 0) mode = &modes[i];
    }
    REQUIRE(cycle && mode);
    REQUIRE(mkdir(argv[1], 0700) == 0 && chdir(argv[1]) == 0);
    if (!run_in("baseline")) return 1;
    if (argc == 4) return 0;

    has_timeouts = cycle == &store_cycle && mode->store_call;
    unsigned long first = strtoul(argv[4], NULL, 10), count = strtoul(argv[5], NULL, 10), injected = 0, failed = 0;
    for (unsigned long seed = first; seed - first < count; seed++) {
        char name[32];
        snprintf(name, sizeof name, "seed-%lu", seed);
        choose_call(seed);
        failed += !run_in(name);
        injected += fault.error != 0;
    }
    printf("%s %s: %lu seeds, %lu faults injected, %lu failed\n", cycle->name, mode->name, count, injected, failed);
    /* A chosen call may not occur again, but several seeds without any fault mean that the injector is broken. */
    return failed > 0 || (count >= 5 && injected == 0);
}
