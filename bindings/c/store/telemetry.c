/* Keeps the newest 2 MiB of readings, and its uploader reports the gaps. Usage: telemetry DIR */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

enum { BATCH = 100 };

static klog_error err = KLOG_INIT(klog_error);

/* Exits after an error. Returns 0 at the end of a subscription. */
static int must(klog_status status) {
    if (status != KLOG_OK && status != KLOG_ERR_END) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

int main(int argc, char **argv) {
    static char data[4096];
    const klog_record record = {.value = data, .value_len = sizeof data};
    klog_store_options fast = KLOG_INIT(klog_store_options);
    klog_topic_options ring = KLOG_INIT(klog_topic_options);
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_store store;
    klog_subscription readings;
    klog_message batch[BATCH];
    klog_delivery deliveries[BATCH];
    size_t count;
    uint64_t uploaded = 0, missed = 0;

    fast.flags = KLOG_STORE_DEFER_SYNC;
    must(klog_store_open(argc > 1 ? argv[1] : "data", KLOG_NTS, &fast, NULL, &store, &err));
    ring.max_bytes = 2 << 20;
    ring.groups = "uploader";
    must(klog_store_declare(store, "readings", KLOG_NTS, KLOG_TOPIC_RING, &ring, NULL, &err));
    for (int n = 0; n < 1000; n++) { /* The uploader is offline, and the ring overflows. */
        must(klog_store_send(store, "readings", KLOG_NTS, &record, 1, NULL, NULL, &err));
    }

    options.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(klog_store_subscribe(store, "readings", KLOG_NTS, "uploader", KLOG_NTS, &options, NULL, &readings, &err));
    while (must(klog_subscription_receive(readings, NULL, batch, BATCH, &count, &err))) {
        for (size_t i = 0; i < count; i++) {
            deliveries[i] = batch[i].delivery;
            if (deliveries[i].missed > 0) {
                fprintf(stderr, "gap of %" PRIu64 " readings before offset %" PRId64 "\n", deliveries[i].missed, batch[i].record.offset);
            }
            missed += deliveries[i].missed;
        }
        uploaded += count;
        must(klog_store_ack_many(store, deliveries, count, NULL, &err));
    }
    klog_subscription_close(readings);
    printf("%" PRIu64 " readings uploaded or reported as missed\n", uploaded + missed);
    must(klog_store_close(store, &err));
    return 0;
}
