/*
 * What sends for later cost: a million pending ones, how late one is made, and the syncs of many that are due together.
 * Usage: timers DIR [pending|late|together]
 */
#include "store.h"

#include "slow_disk.h"

#include <malloc.h>
#include <signal.h>

enum { PENDING = 1000000, PER_COMMIT = 5000, CALLS = 200, LATE_TIMERS = 200, TOGETHER = 10000, IDLE_SECONDS = 5 };
enum { CHECKPOINT_SECONDS = 12 };

static double now_ms(void) { return clock_ns(CLOCK_REALTIME) / 1e6; }

static double heap_bytes(void) {
    const struct mallinfo2 heap = mallinfo2();
    return (double)(heap.uordblks + heap.hblkhd);
}

static klog_when at_time(double due_ms) {
    klog_when when = KLOG_INIT(klog_when);
    when.kind = KLOG_WHEN_AT;
    when.ms = (int64_t)due_ms;
    return when;
}

/* Sets COUNT timers for the topic "q", at random times within SPREAD_MS after FIRST_MS. */
static void set_timers(int count, double first_ms, long spread_ms) {
    const klog_record record = {.value = "a reminder", .value_len = 10};
    klog_txn txn;
    OK(klog_txn_begin(store, &txn, &err));
    for (int n = 1; n <= count; n++) {
        const klog_when when = at_time(first_ms + (double)(random() % spread_ms));
        OK(klog_txn_send_later(txn, "q", KLOG_NTS, &record, &when, NULL, NULL, &err));
        if (n % PER_COMMIT == 0 || n == count) {
            OK(klog_txn_commit(txn, 0, NULL, &err));
        }
    }
    klog_txn_close(txn);
}

typedef struct {
    double first_ms, slowest_ms, loaded_ms, heap, idle_cpu_us;
} takeover_costs;

/* Takes the store over from a killed owner that has set COUNT timers. */
static takeover_costs take_over(int count) {
    takeover_costs costs = {0};
    int ready[2];
    char byte = 0;
    begin("off");
    close_store();
    require(pipe(ready) == 0, "pipe", "it failed");
    const pid_t owner = fork();
    if (owner == 0) {
        open_store();
        set_timers(count, now_ms() + 3600000, 86400000);
        /* After its next checkpoint, recovery has no recent writes to read. */
        sleep(CHECKPOINT_SECONDS);
        require(write(ready[1], &byte, 1) == 1, "pipe", "cannot write");
        pause();
    }
    require(read(ready[0], &byte, 1) == 1, "pipe", "cannot read");
    open_store();
    const double heap = heap_bytes();
    kill(owner, SIGKILL);
    waitpid(owner, NULL, 0);
    const double killed = now_ms();
    send_events("q", events, 1);
    costs.first_ms = now_ms() - killed;
    for (int n = 0; n < CALLS; n++) {
        const double start = now_ms();
        send_events("q", events, 1);
        const double took = now_ms() - start;
        costs.slowest_ms = took > costs.slowest_ms ? took : costs.slowest_ms;
    }
    /* This call needs the index. */
    OK(klog_store_cancel_send(store, "q", KLOG_NTS, "none", KLOG_NTS, NULL, NULL, &err));
    costs.loaded_ms = now_ms() - killed;
    costs.heap = heap_bytes() - heap;
    /* The cleaner makes one pass over the new segments. */
    sleep(count > 0 ? 20 : 2);
    const double cpu = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    sleep(IDLE_SECONDS);
    costs.idle_cpu_us = (clock_ns(CLOCK_PROCESS_CPUTIME_ID) - cpu) / 1e3 / IDLE_SECONDS;
    end();
    return costs;
}

/* The other column is the same store without timers. */
static void pending(void) {
    const takeover_costs none = take_over(0), many = take_over(PENDING);
    add_cost("Heap bytes per pending timer, of a million", 100, (many.heap - none.heap) / PENDING, 0);
    add_cost("Idle CPU µs per second, beside those / none", 1000, many.idle_cpu_us, none.idle_cpu_us);
    add_round("ms from a kill to the first send, beside those / none", 0, many.first_ms, none.first_ms);
    add_cost("ms of the slowest next send, beside those / none", 20, many.slowest_ms, none.slowest_ms);
    add_round("ms from a kill until those are loaded / none", 0, many.loaded_ms, none.loaded_ms);
}

static void late(void) {
    double late_ms[LATE_TIMERS], latest = 0;
    begin("off");
    const klog_subscription jobs = subscribe("g", 0);
    for (int n = 0; n < LATE_TIMERS; n++) {
        const klog_when when = at_time(now_ms() + 20);
        const klog_record record = {.value = "x", .value_len = 1};
        OK(klog_store_send_later(store, "q", KLOG_NTS, &record, &when, NULL, NULL, &err));
        const klog_message job = receive(jobs);
        late_ms[n] = now_ms() - (double)when.ms;
        require(late_ms[n] >= 0, "a timer", "it was early");
        latest = late_ms[n] > latest ? late_ms[n] : latest;
        ack(job);
    }
    end();
    add_cost("ms from the due time to the receive, median", 20, median(late_ms, LATE_TIMERS), 0);
    add_cost("ms from the due time to the receive, at most", 20, latest, 0);
}

static void together(void) {
    begin("off");
    const klog_subscription reader = subscribe("g", 0);
    const double due_ms = now_ms() + 1000;
    set_timers(TOGETHER, due_ms, 1);
    disk->is_slow = 1;
    const long syncs = disk->syncs;
    for (int n = 0; n < TOGETHER; n++) {
        receive(reader);
    }
    add_cost("Syncs for 10,000 timers that are due together", 100, (double)(disk->syncs - syncs), 0);
    add_cost("ms until those are received, slow disk", 1000, now_ms() - due_ms, 0);
    disk->is_slow = 0;
    end();
}

int main(int argc, char **argv) {
    static const part parts[] = {{"pending", pending, 1}, {"late", late, 3}, {"together", together, 3}};
    root = argv[1];
    run_parts(parts, sizeof parts / sizeof *parts, argc, argv);
    return report();
}
