/*
 * Turns each order into exactly one invoice and one shipment, however often it is killed.
 * Usage: processor DIR [COUNT]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "klog.h"

static klog_error err = KLOG_INIT(klog_error);

static void must(klog_status status) {
    if (status != KLOG_OK) {
        fprintf(stderr, "%s: %s\n", klog_status_name(status), err.message);
        exit(1);
    }
}

int main(int argc, char **argv) {
    klog_manager_options options = KLOG_INIT(klog_manager_options);
    klog_log_options create = KLOG_INIT(klog_log_options);
    klog_read_result result = KLOG_INIT(klog_read_result);
    klog_manager manager;
    klog_log orders, invoices, shipments;
    klog_write_batch batch;
    klog_cursor cursor;
    klog_record order;
    klog_status status;

    if (argc < 2) {
        fputs("usage: processor DIR [COUNT]\n", stderr);
        return 2;
    }
    options.dirs = (const char *const *)&argv[1];
    options.dir_count = 1;
    options.flags = KLOG_OPEN_CREATE_DIRS;
    must(klog_manager_open(&options, &manager, &err));
    create.flags = KLOG_LOG_CREATE;
    must(klog_log_open(manager, "orders", KLOG_NTS, 0, &create, &orders, &err));
    must(klog_log_open(manager, "invoices", KLOG_NTS, 0, &create, &invoices, &err));
    must(klog_log_open(manager, "shipments", KLOG_NTS, 0, &create, &shipments, &err));
    must(klog_cursor_resume(orders, "billing", KLOG_NTS, KLOG_RESET_EARLIEST, NULL, &cursor, &err));
    must(klog_write_batch_open(manager, &batch, &err));
    for (long count = argc > 2 ? strtol(argv[2], NULL, 10) : 3; count > 0; count--) {
        char text[32];
        int64_t next;
        must(klog_log_end_offset(orders, &next));
        int length = snprintf(text, sizeof text, "order-%" PRId64, next);
        must(klog_append_one(orders, NULL, 0, text, (size_t)length, KLOG_TIMESTAMP_NOW, NULL, &err));
        while ((status = klog_cursor_next(cursor, &order, 1, &result, &err)) != KLOG_ERR_END) {
            must(status);
            klog_record output = {.value = order.value, .value_len = order.value_len};
            /* Both outputs and the commit are stored, or none of them. */
            must(klog_write_batch_clear(batch, &err));
            must(klog_write_batch_append(batch, invoices, &output, 1, &err));
            must(klog_write_batch_append(batch, shipments, &output, 1, &err));
            must(klog_write_batch_commit_offset(batch, orders, "billing", KLOG_NTS, order.offset + 1, &err));
            must(klog_write(batch, NULL, &err));
            printf("processed %.*s\n", (int)order.value_len, (const char *)order.value);
            fflush(stdout);
        }
    }
    klog_write_batch_close(batch);
    klog_cursor_close(cursor);
    klog_log_close(orders);
    klog_log_close(invoices);
    klog_log_close(shipments);
    must(klog_manager_close(manager, 0, -1, &err));
    return 0;
}
