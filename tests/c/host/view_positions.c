/* Usage: view_positions DIR
 *
 * Each view's descriptor has its own file position, which neither another view nor klog moves. */
#include <string.h>

#include "klog.h"
#include "require.h"

static void append(klog_log log) { REQUIRE(klog_append_one(log, NULL, 0, "value", 5, KLOG_TIMESTAMP_NOW, NULL, NULL) == KLOG_OK); }

static klog_view_info open_and_seek(klog_log log, int64_t offset, klog_view *view) {
    klog_view_info info = KLOG_INIT(klog_view_info);
    REQUIRE(klog_view_open(log, offset, NULL, view, &info, NULL) == KLOG_OK && info.len > 0);
    REQUIRE(lseek(info.fd, (off_t)info.position, SEEK_SET) >= 0);
    return info;
}

static void check_views(klog_log log) {
    char bytes[4096];
    klog_view views[2];
    klog_view_info infos[2];
    klog_read_result result = KLOG_INIT(klog_read_result);
    for (int i = 0; i < COUNT(views); i++) infos[i] = open_and_seek(log, 2 + 4 * i, &views[i]);

    append(log);
    REQUIRE(klog_read(log, 0, NULL, bytes, sizeof bytes, &result, NULL) == KLOG_OK);
    REQUIRE(klog_flush(log, -1, 0, NULL) == KLOG_OK && klog_roll(log, NULL, NULL) == KLOG_OK);

    for (int i = 0; i < COUNT(views); i++) {
        const klog_view_info *info = &infos[i];
        REQUIRE(lseek(info->fd, 0, SEEK_CUR) == (off_t)info->position);
        REQUIRE(info->len <= sizeof bytes && read(info->fd, bytes, info->len) == (ssize_t)info->len);
        REQUIRE(memcmp(bytes, info->data, info->len) == 0);
        REQUIRE(klog_view_close(views[i]) == KLOG_OK);
    }
}

int main(int argc, char **argv) {
    REQUIRE(argc == 2);
    const char *dir = argv[1];
    klog_manager manager;
    klog_log log;
    klog_manager_options options = {.struct_size = sizeof options, .flags = KLOG_OPEN_CREATE_DIRS, .dirs = &dir, .dir_count = 1};
    klog_log_options create = {.struct_size = sizeof create, .flags = KLOG_LOG_CREATE};
    REQUIRE(klog_manager_open(&options, &manager, NULL) == KLOG_OK);
    REQUIRE(klog_log_open(manager, "events", KLOG_NTS, 0, &create, &log, NULL) == KLOG_OK);
    for (int i = 0; i < 10; i++) append(log);
    check_views(log); /* of the active segment */
    check_views(log); /* of the same segment after its roll */
    REQUIRE(klog_log_close(log) == KLOG_OK && klog_manager_close(manager, 0, -1, NULL) == KLOG_OK);
    return 0;
}
