#define _GNU_SOURCE
#include "ledger.h"

#include <stdarg.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include "require.h"

const char *const topic_names[TOPICS] = {"events", "table", "trimmed", "jobs", "timers"};
struct ledger *ledger;
klog_error error = KLOG_INIT(klog_error);

void reset_ledger(void) {
    if (!ledger) ledger = mmap(NULL, sizeof *ledger, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    REQUIRE(ledger && ledger != MAP_FAILED);
    memset(ledger, 0, sizeof *ledger);
    ledger->first_timestamp = (int64_t)time(NULL) * 1000 - RECORDS_MAX;
    ledger->phase_name = ledger->call = "";
}

void begin_phase(const char *name) {
    REQUIRE(ledger->phase + 1 < PHASES_MAX);
    ledger->phase_name = name;
    ledger->phase++;
}

void violation(const char *format, ...) {
    if (ledger->violation[0]) return;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(ledger->violation, TEXT_MAX, format, arguments);
    va_end(arguments);
}

void begin_call(const char *text) {
    ledger->call = text;
    error.message[0] = error.path[0] = 0;
}

klog_status end_call(klog_status status, klog_status expected) {
    if (status != KLOG_OK && status != expected) {
        char text[TEXT_MAX];
        snprintf(text, sizeof text, "%.*s returned %s: %s", (int)strcspn(ledger->call, "("), ledger->call,
                 klog_status_name(status), error.message);
        if (!ledger->first_error[0]) memcpy(ledger->first_error, text, sizeof text);
        if (status == KLOG_ERR_PANIC || status == KLOG_ERR_POISONED || status == KLOG_ERR_BUG) violation("%s", text);
    }
    ledger->call = "";
    ledger->calls++;
    return status;
}

static int key_of(enum topic topic, int number) { return topic == TABLE ? number % TABLE_KEYS : number; }

static unsigned char value_byte(enum topic topic, int number, size_t position) {
    uint32_t mixed = ((uint32_t)position + 7919U * (uint32_t)(number * TOPICS + (int)topic)) * 2654435761U;
    return (unsigned char)((mixed ^ mixed >> 15) * 2246822519U >> 24);
}

const klog_record *next_records(enum topic topic, int count, size_t size) {
    static klog_record records[BATCH_MAX];
    static int keys[BATCH_MAX];
    static unsigned char values[256 * 1024];
    struct history *history = &ledger->topics[topic];
    REQUIRE(count <= BATCH_MAX && count * size <= sizeof values && history->count + count <= RECORDS_MAX);
    for (int i = 0; i < count; i++) {
        int number = history->count++;
        unsigned char *value = values + i * size;
        memcpy(value, &number, sizeof number);
        for (size_t at = sizeof number; at < size; at++) value[at] = value_byte(topic, number, at);
        keys[i] = key_of(topic, number);
        history->entries[number] = (struct entry){.offset = -1, .size = size};
        records[i] = (klog_record){.key = &keys[i], .key_len = sizeof *keys, .value = value, .value_len = size};
        if (topic == EVENTS) {
            records[i].flags = KLOG_RECORD_HAS_TIMESTAMP;
            records[i].timestamp_ms = ledger->first_timestamp + number;
        }
    }
    return records;
}

void acknowledge(enum topic topic, int count, int64_t first_offset) {
    struct history *history = &ledger->topics[topic];
    for (int i = 0; i < count; i++) {
        struct entry *entry = &history->entries[history->count - count + i];
        entry->must_exist = true;
        entry->offset = first_offset < 0 ? -1 : first_offset + i;
    }
}

void release(enum topic topic, int64_t from, int64_t to) {
    for (int i = 0; i < ledger->topics[topic].count; i++) {
        struct entry *entry = &ledger->topics[topic].entries[i];
        if (entry->offset >= from && entry->offset < to) entry->must_exist = false;
    }
}

static bool matches(enum topic topic, int number, const klog_record *record) {
    if (number < 0 || number >= ledger->topics[topic].count) return false;
    const struct entry *entry = &ledger->topics[topic].entries[number];
    int key = key_of(topic, number);
    if (record->key_len != sizeof key || memcmp(record->key, &key, sizeof key) != 0) return false;
    if (record->value_len != entry->size || (entry->offset >= 0 && record->offset != entry->offset)) return false;
    for (size_t at = sizeof number; at < entry->size; at++) {
        if (((const unsigned char *)record->value)[at] != value_byte(topic, number, at)) return false;
    }
    return true;
}

int check_record(enum topic topic, const klog_record *record) {
    int number = -1;
    if (record->value_len >= sizeof number) memcpy(&number, record->value, sizeof number);
    if (matches(topic, number, record)) return number;
    violation("wrong record at offset %ld of %s in phase '%s'", (long)record->offset, topic_names[topic], ledger->phase_name);
    return -1;
}

void check_lookup(int key, const klog_record *record) {
    int found = record ? check_record(TABLE, record) : -1, latest = -1;
    for (int i = key; i < ledger->topics[TABLE].count; i += TABLE_KEYS) {
        if (ledger->topics[TABLE].entries[i].must_exist) latest = i;
    }
    if (found < latest || (record && key_of(TABLE, found) != key)) {
        violation("key %d has record %d, expected %d, in phase '%s'", key, found, latest, ledger->phase_name);
    }
}

void check_complete(enum topic topic, const bool *seen) {
    bool key_seen[RECORDS_MAX] = {false};
    for (int i = ledger->topics[topic].count - 1; i >= 0; i--) {
        if (seen[i]) key_seen[key_of(topic, i)] = true;
        if (ledger->topics[topic].entries[i].must_exist && !key_seen[key_of(topic, i)]) {
            violation("acknowledged record %d of %s is missing in phase '%s'", i, topic_names[topic], ledger->phase_name);
        }
    }
}

bool has_acknowledged(enum topic topic) {
    for (int i = 0; i < ledger->topics[topic].count; i++) {
        if (ledger->topics[topic].entries[i].must_exist) return true;
    }
    return false;
}
