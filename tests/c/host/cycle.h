/* The life cycle of an API, in the directories "data" and "backup" of the working directory.
 *
 * A life cycle continues after a failed call. A failed open leaves a null handle, which later calls reject. Waits for
 * something that must happen have no timeout, so a lost wake-up shows as a hang. */
#ifndef HOST_CYCLE_H
#define HOST_CYCLE_H

#include "klog.h"

struct cycle {
    const char *name;
    void (*run)(void);
    /* Opens the directory again and compares it with the ledger. This is also the last step of `run`. */
    void (*read_back)(void);
};
extern const struct cycle log_cycle, background_cycle, store_cycle;

/* The timeout of the store's calls. It is null by default, which means no limit. */
extern const klog_call *store_call;

#endif
