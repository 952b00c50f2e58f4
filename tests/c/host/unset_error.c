/* A klog_error without KLOG_INIT has garbage in struct_size. If that exceeds 64 KiB, no memory after the struct changes. */
#include <string.h>

#include "klog.h"
#include "require.h"

enum { FILL = 0xa5 };

static struct {
    klog_error error;
    unsigned char after[1 << 20];
} memory;

static klog_status fail_in_log_api(void) { return klog_flush((klog_log){0}, -1, 0, &memory.error); }
static klog_status fail_in_store(void) { return klog_store_verify((klog_store){0}, NULL, &memory.error); }

static void check(klog_status (*fail)(void), uint32_t size) {
    memset(&memory, FILL, sizeof memory);
    memory.error.struct_size = size;
    REQUIRE(fail() != KLOG_OK);
    for (size_t i = 0; i < sizeof memory.after; i++) REQUIRE(memory.after[i] == FILL);
}

int main(void) {
    const uint32_t sizes[] = {65536 + 1, 65536 + 8, 1 << 20, 0x7ffffff8, 0xfffffff8, 0xffffffff};
    for (int i = 0; i < COUNT(sizes); i++) {
        check(fail_in_log_api, sizes[i]);
        check(fail_in_store, sizes[i]);
    }
    return 0;
}
