#define _GNU_SOURCE
#include "inject.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "kinds.h"
#include "plan.h"
#include "require.h"

enum { BLOCK_BYTES = 4096 };
static const struct verdict proceed = {0, false};
struct fault fault;

static void record_fault(const struct call *call, const char *what, const char *subject, struct verdict verdict) {
    fault.error = verdict.error;
    snprintf(fault.description, sizeof fault.description, "%s(%.300s) failed with '%s'%s, in phase '%s', %s %.*s", what, subject,
             strerror(verdict.error), verdict.takes_effect ? " after taking effect" : "", ledger->phase_name,
             call->in_main_thread ? "in" : "in a library thread during", (int)strcspn(ledger->call, "("), ledger->call);
}

static struct verdict inject(const struct call *call, bool interrupt) {
    const struct kind *kind = kind_of(call);
    if (!kind) return proceed;
    struct verdict choices[COUNT(kind->errors)];
    int count = 0;
    for (const int *entry = kind->errors; *entry; entry++) {
        struct verdict choice = {*entry & ~AFTER_EFFECT, (*entry & AFTER_EFFECT) != 0};
        if ((choice.error == EINTR) == interrupt) choices[count++] = choice;
    }
    if (count == 0 || !is_chosen(kind->name)) return proceed;
    struct verdict verdict = choices[random_below(count)];
    record_fault(call, kind->name, subject_of(kind, call), verdict);
    return verdict;
}

struct verdict fail_one_call(const struct call *call) { return inject(call, false); }
struct verdict interrupt_one_call(const struct call *call) { return inject(call, true); }

/* Returns the path of a descriptor relative to the working directory, or null if it is outside. */
static const char *data_file(const struct call *call, uint64_t fd) {
    char base[PATH_MAX];
    REQUIRE(getcwd(base, sizeof base));
    const char *target = descriptor_target(call, fd);
    size_t length = strlen(base);
    return strncmp(target, base, length) == 0 && target[length] == '/' ? target + length + 1 : NULL;
}

static int64_t read_position(const struct call *call) {
    if (call->number == SYS_pread64) return (int64_t)call->args[3];
    if (call->number == SYS_copy_file_range && call->args[1]) return child_word(call, call->args[1]);
    char path[64], line[64];
    snprintf(path, sizeof path, "/proc/%d/fdinfo/%d", call->thread, (int)call->args[0]);
    FILE *info = fopen(path, "r");
    if (!info) return 0;
    int64_t position = fgets(line, sizeof line, info) ? strtoll(line + strlen("pos:"), NULL, 10) : 0;
    fclose(info);
    return position;
}

struct verdict fail_one_block(const struct call *call) {
    const struct verdict unreadable = {EIO, false};
    if (call->number != SYS_read && call->number != SYS_pread64 && call->number != SYS_copy_file_range) return proceed;
    const char *path = data_file(call, call->args[0]);
    char text[64];
    struct stat file;
    snprintf(text, sizeof text, "/proc/%d/fd/%d", call->thread, (int)call->args[0]);
    if (!path || stat(text, &file) != 0) return proceed;

    int64_t start = read_position(call), end = start + (int64_t)call->args[call->number == SYS_copy_file_range ? 4 : 2];
    if (end > file.st_size) end = file.st_size;
    if (end <= start) return proceed;
    int64_t first = start / BLOCK_BYTES, last = (end - 1) / BLOCK_BYTES;

    /* Reads are grouped by the extension of their file, or else by its name. */
    const char *name = basename(path), *extension = strrchr(name, '.');
    if (is_chosen(extension ? extension : name)) {
        fault.inode = file.st_ino;
        fault.block = first + random_below((int)(last - first + 1));
        snprintf(text, sizeof text, "block %ld", (long)fault.block);
        record_fault(call, text, path, unreadable);
    }
    return fault.error && file.st_ino == fault.inode && first <= fault.block && fault.block <= last ? unreadable : proceed;
}

struct verdict forbid_mappings(const struct call *call) {
    if (call->number != SYS_mmap || (call->args[3] & MAP_ANONYMOUS)) return proceed;
    const char *path = data_file(call, call->args[4]);
    if (path && !(call->in_main_thread && strstr(ledger->call, "klog_view_open("))) violation("%s is mapped in %s", path, ledger->call);
    return proceed;
}
