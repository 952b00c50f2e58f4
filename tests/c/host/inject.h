/* The interceptors that inject faults. */
#ifndef HOST_INJECT_H
#define HOST_INJECT_H

#include "ledger.h"
#include "tracer.h"

/* The fault of the current run. Zero it before each run. */
struct fault {
    int error; /* 0 until the fault is injected */
    char description[TEXT_MAX];
    ino_t inode;
    int64_t block;
};
extern struct fault fault;

/* Fails one call with any errno except EINTR. */
struct verdict fail_one_call(const struct call *call);
/* Fails one call with EINTR, before or after it takes effect. */
struct verdict interrupt_one_call(const struct call *call);
/* Fails one read, and every later read of the same 4 KiB block, with EIO. */
struct verdict fail_one_block(const struct call *call);
/* Fails nothing. Mapping a data file outside klog_view_open is a violation, since an unreadable page raises SIGBUS. */
struct verdict forbid_mappings(const struct call *call);

#endif
