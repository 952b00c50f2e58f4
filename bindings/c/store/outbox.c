/* Keeps each order until two groups have it, in at most 16 MiB. Usage: outbox DIR */
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

/* Exits after an error. Returns 0 at the end of a subscription. */
static int must(klog_status status) {
    if (status != KLOG_OK && status != KLOG_ERR_END) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
    return status == KLOG_OK;
}

static void deliver(klog_store store, const char *group) {
    klog_subscribe_options options = KLOG_INIT(klog_subscribe_options);
    klog_subscription orders;
    klog_message order;
    int delivered = 0;

    options.flags = KLOG_SUBSCRIBE_STOP_AT_END;
    must(klog_store_subscribe(store, "outbox", KLOG_NTS, group, KLOG_NTS, &options, NULL, &orders, &err));
    while (must(klog_subscription_receive(orders, NULL, &order, 1, NULL, &err))) {
        delivered++; /* Deliver first: a crash before the acknowledgement repeats the order. */
        must(klog_store_ack(store, &order.delivery, NULL, &err));
    }
    klog_subscription_close(orders);
    printf("%s delivered %d orders\n", group, delivered);
}

int main(int argc, char **argv) {
    klog_store_options bounded = KLOG_INIT(klog_store_options);
    klog_topic_options topic = KLOG_INIT(klog_topic_options);
    klog_store store;

    bounded.max_bytes = 16 << 20;
    must(klog_store_open(argc > 1 ? argv[1] : "data", KLOG_NTS, &bounded, NULL, &store, &err));
    topic.partitions = 4;
    topic.groups = "mail,audit";
    must(klog_store_declare(store, "outbox", KLOG_NTS, KLOG_TOPIC_QUEUE, &topic, NULL, &err));
    for (int n = 0; n < 20; n++) {
        char key[32], value[32];
        klog_record order = {.key = key, .value = value};
        order.key_len = (uint64_t)snprintf(key, sizeof key, "customer-%d", n % 7);
        order.value_len = (uint64_t)snprintf(value, sizeof value, "order-%d", n);
        /* The orders of one customer stay in order. A send waits while the store is full. */
        must(klog_store_send(store, "outbox", KLOG_NTS, &order, 1, NULL, NULL, &err));
    }
    deliver(store, "mail");
    deliver(store, "audit");
    must(klog_store_close(store, &err));
    return 0;
}
