/* The life cycle of a store. A second handle is a client of the first through the socket, and then takes over. */
#include "cycle.h"
#include "ledger.h"
#include "require.h"

/* Each event exceeds the index interval, so this many grow the time index beyond 4 KiB. */
enum { INDEXED_SENDS = 350, EVENT_SIZE = 4100, VALUE_SIZE = 400 };

const klog_call *store_call;

static klog_store open_store(void) {
    klog_store store = {0};
    TRY(klog_store_open("data", KLOG_NTS, NULL, store_call, &store, &error));
    return store;
}

static void declare(klog_store store, enum topic topic, uint32_t kind) {
    klog_topic_options options = KLOG_INIT(klog_topic_options);
    /* The group "idle" never subscribes, so finished jobs remain readable. */
    if (kind == KLOG_TOPIC_QUEUE) options.groups = "workers,idle";
    if (kind == KLOG_TOPIC_RING) options.max_bytes = 1 << 20;
    TRY(klog_store_declare(store, topic_names[topic], KLOG_NTS, kind, &options, store_call, &error));
}

static void send_records(klog_store store, enum topic topic, int count, size_t size) {
    klog_position positions[BATCH_MAX];
    if (OK(klog_store_send(store, topic_names[topic], KLOG_NTS, next_records(topic, count, size), count, store_call, positions, &error))) {
        acknowledge(topic, count, positions[0].offset);
    }
}

static void look_up_keys(klog_store store) {
    for (int key = 0; key < TABLE_KEYS; key += 99) {
        klog_message message;
        if (OK(klog_store_get(store, topic_names[TABLE], KLOG_NTS, &key, sizeof key, store_call, &message, &error))) {
            check_lookup(key, message.record.value ? &message.record : NULL);
        }
    }
}

static bool finish_in_transaction(klog_store store, const klog_delivery *job) {
    klog_txn txn;
    klog_message message;
    int key = 0;
    if (!OK(klog_txn_begin(store, &txn, &error))) return false;
    bool committed = OK(klog_txn_get(txn, topic_names[TABLE], KLOG_NTS, &key, sizeof key, store_call, &message, &error)) &&
                     OK(klog_txn_send(txn, topic_names[TABLE], KLOG_NTS, next_records(TABLE, 1, VALUE_SIZE), 1, &error)) &&
                     OK(klog_txn_ack(txn, job, &error)) && OK(klog_txn_commit(txn, 0, store_call, &error));
    if (committed) acknowledge(TABLE, 1, -1);
    TRY(klog_txn_close(txn));
    return committed;
}

static bool answer(klog_store store, const klog_message *message) {
    const klog_delivery *job = &message->delivery;
    int turn = check_record(JOBS, &message->record) % 4;
    if (turn == 0) return finish_in_transaction(store, job);
    if (turn == 1) return OK(klog_store_nack(store, job, KLOG_NACK_REJECT, 0, "invalid", KLOG_NTS, store_call, &error));
    if (turn == 2 && job->attempt == 1) return OK(klog_store_nack(store, job, KLOG_NACK_RETRY, 0, "busy", KLOG_NTS, store_call, &error));
    return OK(klog_store_ack(store, job, store_call, &error));
}

static void work(klog_store store) {
    const int64_t delay_ms = 1;
    klog_subscribe_options options = {.struct_size = sizeof options, .delays_ms = &delay_ms, .delay_count = 1};
    klog_subscription worker;
    klog_message message;
    options.flags = KLOG_SUBSCRIBE_WORK | KLOG_SUBSCRIBE_STOP_AT_END;
    send_records(store, JOBS, 4, VALUE_SIZE);
    if (!OK(klog_store_subscribe(store, topic_names[JOBS], KLOG_NTS, "workers", KLOG_NTS, &options, store_call, &worker, &error))) return;
    while (STATUS(klog_subscription_receive(worker, store_call, &message, 1, NULL, &error), KLOG_ERR_END) == KLOG_OK) {
        if (!answer(store, &message)) break;
    }
    TRY(klog_subscription_close(worker));
}

static void wait_for_timer(klog_store store) {
    const char *name = topic_names[TIMERS];
    const klog_record *record = next_records(TIMERS, 1, VALUE_SIZE);
    klog_when when = {.struct_size = sizeof when, .kind = KLOG_WHEN_AFTER, .ms = 5};
    klog_message message;
    if (OK(klog_store_send_later(store, name, KLOG_NTS, record, &when, store_call, NULL, &error)) &&
        OK(klog_store_wait_for_key(store, name, KLOG_NTS, record->key, record->key_len, -1, 0, store_call, &message, &error))) {
        acknowledge(TIMERS, 1, message.record.offset);
        check_record(TIMERS, &message.record);
    }
}

static void use(klog_store store) {
    send_records(store, TABLE, BATCH_MAX, VALUE_SIZE);
    look_up_keys(store);
    begin_phase("work");
    work(store);
    begin_phase("wait for a timer");
    wait_for_timer(store);
}

/* Reads a topic to its end. A nonzero `first` is the number of an event, which is found by its timestamp. */
static void scan(klog_store store, enum topic topic, int first) {
    klog_subscribe_options options = {.struct_size = sizeof options, .flags = KLOG_SUBSCRIBE_STOP_AT_END};
    klog_subscription reader;
    bool seen[RECORDS_MAX] = {false};
    if (!has_acknowledged(topic)) return;
    for (int i = 0; i < first; i++) seen[i] = true;
    if (first) {
        options.start = KLOG_START_TIME;
        options.start_at = ledger->first_timestamp + first;
    }
    if (!OK(klog_store_subscribe(store, topic_names[topic], KLOG_NTS, "", 0, &options, store_call, &reader, &error))) return;
    for (;;) {
        klog_message message;
        klog_status status = STATUS(klog_subscription_receive(reader, store_call, &message, 1, NULL, &error), KLOG_ERR_END);
        if (status == KLOG_ERR_END) check_complete(topic, seen);
        if (status != KLOG_OK) break;
        int number = check_record(topic, &message.record);
        if (number >= 0) seen[number] = true;
    }
    TRY(klog_subscription_close(reader));
}

static void read_back(void) {
    begin_phase("reopen");
    klog_store store = open_store();
    begin_phase("read");
    scan(store, EVENTS, INDEXED_SENDS - 20);
    for (int topic = 0; topic < TOPICS; topic++) scan(store, topic, 0);
    if (has_acknowledged(TABLE)) look_up_keys(store);
    TRY(klog_store_close(store, &error));
}

static void run(void) {
    begin_phase("open");
    klog_store owner = open_store();
    begin_phase("declare");
    declare(owner, EVENTS, KLOG_TOPIC_HISTORY);
    declare(owner, TABLE, KLOG_TOPIC_TABLE);
    declare(owner, JOBS, KLOG_TOPIC_QUEUE);
    declare(owner, TIMERS, KLOG_TOPIC_HISTORY);
    declare(owner, TRIMMED, KLOG_TOPIC_RING);
    begin_phase("send");
    for (int i = 0; i < INDEXED_SENDS; i++) send_records(owner, EVENTS, 1, EVENT_SIZE);
    begin_phase("fill and delete a ring");
    for (int i = 0; i < 6; i++) send_records(owner, TRIMMED, 50, EVENT_SIZE);
    release(TRIMMED, 0, INT64_MAX);
    TRY(klog_store_delete_topic(owner, topic_names[TRIMMED], KLOG_NTS, store_call, &error));
    begin_phase("use the owner");
    use(owner);
    begin_phase("use a client");
    klog_store client = open_store();
    use(client);
    begin_phase("back up and verify");
    TRY(klog_store_backup(owner, "backup", KLOG_NTS, 0, store_call, &error));
    TRY(klog_store_verify(owner, store_call, &error));
    begin_phase("hand over");
    TRY(klog_store_close(owner, &error));
    send_records(client, EVENTS, 1, VALUE_SIZE);
    begin_phase("close");
    TRY(klog_store_close(client, &error));
    read_back();
}

const struct cycle store_cycle = {"store", run, read_back};
