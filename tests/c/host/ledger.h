/* What a life cycle wrote and what klog acknowledged. The ledger is in shared memory, so it outlives the child process,
 * and the child needs no system call of its own to update it. */
#ifndef HOST_LEDGER_H
#define HOST_LEDGER_H

#include <stdbool.h>

#include "klog.h"

enum { RECORDS_MAX = 2048, BATCH_MAX = 400, TABLE_KEYS = 300, PHASES_MAX = 32, TEXT_MAX = 1024 };
enum topic { EVENTS, TABLE, TRIMMED, JOBS, TIMERS, TOPICS };
extern const char *const topic_names[TOPICS];

/* The records of a topic are numbered from 0. The number determines the key, the value and the timestamp. */
struct history {
    int count;
    struct entry {
        bool must_exist;
        int64_t offset; /* -1 if unknown */
        size_t size;
    } entries[RECORDS_MAX];
};

struct ledger {
    struct history topics[TOPICS];
    int64_t first_timestamp, committed_offset;
    int phase, calls;
    const char *phase_name, *call; /* string literals, which have the same address in the parent */
    char first_error[TEXT_MAX];    /* the first call that failed */
    char violation[TEXT_MAX];      /* the first result that no fault can excuse */
};
extern struct ledger *ledger;
extern klog_error error;

void reset_ledger(void);
void begin_phase(const char *name);
__attribute__((format(printf, 1, 2))) void violation(const char *format, ...);

/* Makes a call and returns its status. Any status except KLOG_OK and `expected` is recorded as an error. */
#define STATUS(call, expected) (begin_call(#call), end_call(call, expected))
#define OK(call) (STATUS(call, KLOG_OK) == KLOG_OK)
#define TRY(call) ((void)STATUS(call, KLOG_OK))
void begin_call(const char *text);
klog_status end_call(klog_status status, klog_status expected);

/* Returns the next `count` records of a topic. They are valid until the next call. */
const klog_record *next_records(enum topic topic, int count, size_t size);
/* Marks the latest `count` records as acknowledged. `first_offset` is -1 if unknown. */
void acknowledge(enum topic topic, int count, int64_t first_offset);
/* Allows the records in the offset range [from, to) to be missing. */
void release(enum topic topic, int64_t from, int64_t to);

/* Checks a record against what was written. Returns its number, or -1 if it is wrong. */
int check_record(enum topic topic, const klog_record *record);
/* Checks the result of a lookup in TABLE. `record` is null if the key was reported absent. */
void check_lookup(int key, const klog_record *record);
/* Checks that a complete scan saw every acknowledged record or, in TABLE, a later one with its key. */
void check_complete(enum topic topic, const bool *seen);
bool has_acknowledged(enum topic topic);

#endif
