/*
 * Uses everything of klog.hpp once, with success and with a failure, and looks at what comes back. Compiled as C++17 to C++23,
 * with and without exceptions and RTTI.
 */
#include "klog.hpp"

#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <string>
#include <thread>
#include <type_traits>

namespace {

int checks = 0;

void check(bool condition, const char *what, int line) {
    checks++;
    if (!condition) {
        std::fprintf(stderr, "line %d: %s\n", line, what);
        std::exit(1);
    }
}

#define CHECK(condition) check((condition), #condition, __LINE__)

/* The value of a result that must have one. */
template <class T>
T must(klog::Result<T> &&result, int line) {
    if (!result) {
        std::fprintf(stderr, "line %d: %s: %s\n", line, result.error().status_name(), result.error().what());
        std::exit(1);
    }
    if constexpr (!std::is_void_v<T>) return *std::move(result);
}

#define MUST(call) must((call), __LINE__)

static_assert(!std::is_copy_constructible_v<klog::Manager> && std::is_nothrow_move_constructible_v<klog::Manager>);
static_assert(!std::is_copy_constructible_v<klog::View> && std::is_nothrow_move_assignable_v<klog::View>);
static_assert(sizeof(klog::Log) == sizeof(klog_log), "a handle and nothing more");
static_assert(std::is_same_v<klog::result<int>, klog::Result<int>>);

constexpr std::int64_t base_time = 1700000000000;

void statuses() {
    std::ifstream table(std::filesystem::path(__FILE__).parent_path() / "../data/statuses.txt");
    std::string heading, name, flag;
    std::getline(table, heading);
    klog_status status = KLOG_OK;
    std::int32_t kafka_code = 0;
    while (table >> name >> status >> kafka_code >> flag) {
        for (const klog::Error &error : {klog::Error(status), klog::detail::error_of(status, "a message")}) {
            CHECK(error.kafka_code() == kafka_code && error.is_retriable() == (flag == "retriable"));
            CHECK(error.is_fatal() == (flag == "fatal") && error.is_caller_bug() == (flag == "caller_bug"));
            CHECK(error.partition() == -1 && error.offset() == -1);
        }
    }
    CHECK(table.eof());
}

void earliest(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "earliest", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.log("t", 0, {KLOG_LOG_CREATE}));
    MUST(log.truncate_fully(7));
    std::byte buffer[1000];
    klog::ReadOptions brief;
    brief.timeout = std::chrono::milliseconds(1);
    brief.min_bytes = sizeof buffer;
    CHECK(MUST(log.read(KLOG_OFFSET_EARLIEST, buffer, brief)).next_offset == 7);
    CHECK(MUST(log.view(KLOG_OFFSET_EARLIEST, brief)).next_offset() == 7);
    MUST(log.append("k", "v"));
    CHECK(MUST(log.read(KLOG_OFFSET_EARLIEST, buffer, brief)).next_offset == 8);
    CHECK(MUST(log.view(KLOG_OFFSET_EARLIEST, brief)).next_offset() == 8);
    CHECK(MUST(log.aborted_txns(KLOG_OFFSET_EARLIEST, 8)).empty());
}

void exact_truncation(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "exact", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.log("t", 0, {KLOG_LOG_CREATE}));
    klog::Batch pair;
    pair.add("k", "a");
    pair.add("k", "b");
    MUST(log.append(pair));
    MUST(log.append(pair));
    const auto refused = log.truncate_exactly(3);
    CHECK(refused.status() == KLOG_ERR_OFFSET_OUT_OF_RANGE && refused.error().offset() == 2);
    CHECK(!MUST(log.truncate_exactly(4)) && MUST(log.end_offset()) == 4);
    CHECK(MUST(log.truncate_exactly(2)) && MUST(log.end_offset()) == 2);
}

void segments(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "segments", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.create_log("t", 0));
    MUST(log.append("k", "v", base_time + 5));
    MUST(log.append("k", "v", base_time + 1));
    MUST(log.roll());
    const std::vector<klog::Segment> listed = MUST(log.segments());
    CHECK(listed.size() == 2);
    const klog::Segment &closed = listed[0], &active = listed[1];
    CHECK(closed.base_offset == 0 && closed.end_offset == 2 && closed.max_timestamp_ms == base_time + 5 && !closed.is_active);
    CHECK(closed.path.is_absolute() && std::filesystem::equivalent(closed.path, dir / "segments/t-0/00000000000000000000.log"));
    CHECK(closed.bytes == 140 && std::filesystem::file_size(closed.path) == 140);
    CHECK(active.base_offset == 2 && active.end_offset == 2 && active.bytes == 0 && active.max_timestamp_ms == -1 && active.is_active);
    CHECK(active.path.filename() == "00000000000000000002.log");

    /* A list is complete also while the log rolls. */
    constexpr std::size_t rolls = 20;
    std::thread roller([&] {
        for (std::size_t n = 0; n < rolls; n++) {
            MUST(log.append("k", "v"));
            MUST(log.roll());
        }
    });
    bool is_complete = true;
    for (std::size_t count = 0; count < listed.size() + rolls; std::this_thread::yield()) {
        const std::vector<klog::Segment> now = MUST(log.segments());
        is_complete = is_complete && now.size() >= count && now.front().base_offset == 0 && now.back().is_active;
        count = now.size();
    }
    roller.join();
    CHECK(is_complete);
    MUST(manager.close());
    CHECK(log.segments().status() == KLOG_ERR_CLOSED);
}

void producer_state(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "producer", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.create_log("t", 0));
    MUST(log.truncate_fully(10));
    klog::Batch pair;
    pair.add("k", "a", base_time);
    pair.add("k", "b", base_time);
    klog::AppendOptions transactional{KLOG_APPEND_TRANSACTIONAL};
    transactional.producer_id = 7;
    transactional.producer_epoch = 3;
    MUST(log.append(pair, transactional));
    const klog_producer_state open = MUST(log.producer(7)).value_or(klog_producer_state{});
    CHECK(open.producer_epoch == 3 && open.last_sequence == 1 && open.last_offset == 11 && open.last_timestamp_ms == base_time);
    CHECK(open.coordinator_epoch == -1 && open.txn_first_offset == 10);
    CHECK(MUST(log.producer(8)) == std::nullopt);

    /* In transaction version 2, a marker must raise the producer epoch. */
    klog::AppendOptions marker{KLOG_APPEND_TXN_V2};
    marker.leader_epoch = 5;
    CHECK(log.append_marker_with(7, 3, false, 9, marker).status() == KLOG_ERR_INVALID_PRODUCER_EPOCH);
    CHECK(log.append_marker_with(7, 4, false, 9, transactional).status() == KLOG_ERR_INVALID_ARGUMENT);
    CHECK(MUST(log.append_marker_with(7, 4, false, 9, marker)).last_offset == 12);
    CHECK(MUST(log.info()).latest_epoch == 5 && MUST(log.aborted_txns(10, 13)).size() == 1);
    const klog_producer_state ended = MUST(log.producer(7)).value_or(klog_producer_state{});
    CHECK(ended.producer_epoch == 4 && ended.coordinator_epoch == 9 && ended.txn_first_offset == -1);
    MUST(manager.close());
    CHECK(log.producer(7).status() == KLOG_ERR_CLOSED);
}

void rising_high_watermark(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "rising", {KLOG_OPEN_CREATE_DIRS}));
    klog::CreateOptions manual;
    manual.log.flags = KLOG_LOG_MANUAL_HW;
    klog::Log log = MUST(manager.create_log("t", 0, manual));
    for (int n = 0; n < 3; n++) MUST(log.append("k", "v"));
    CHECK(MUST(log.raise_high_watermark(2)) == 2 && MUST(log.raise_high_watermark(1)) == 2);
    CHECK(log.raise_high_watermark(4).status() == KLOG_ERR_INVALID_ARGUMENT && MUST(log.info()).high_watermark == 2);
}

void released_high_watermark(const std::filesystem::path &dir) {
    const auto path = dir / "released";
    // Opens the log, appends a record unless the manager only reads, and returns the high watermark.
    const auto reopened = [&](std::uint32_t flags, bool releases) {
        klog::Manager manager = MUST(klog::Manager::open(path, {flags}));
        klog::Log log = MUST(manager.log("t", 0));
        if (flags != KLOG_OPEN_READ_ONLY) MUST(log.append("k", "v"));
        if (releases) MUST(log.release_high_watermark());
        return MUST(log.info()).high_watermark;
    };
    klog::Manager manager = MUST(klog::Manager::open(path, {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.log("t", 0, {KLOG_LOG_CREATE | KLOG_LOG_MANUAL_HW}));
    for (int n = 0; n < 3; n++) MUST(log.append("k", "v"));
    MUST(log.set_high_watermark(2));
    MUST(manager.close());
    CHECK(reopened(0, false) == 2 && reopened(KLOG_OPEN_READ_ONLY, false) == 2);
    CHECK(reopened(0, true) == 5 && reopened(0, false) == 6);
}

void tail(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "tail", {KLOG_OPEN_CREATE_DIRS}));
    klog::Config compacted = MUST(klog::Config::topic());
    MUST(compacted.set("cleanup.policy", "compact"));
    klog::Log log = MUST(manager.log("t", 0, {KLOG_LOG_CREATE, &compacted}));
    for (const char *key : {"a", "b", "c", "c", "c", "d"}) MUST(log.append(key, "v"));
    MUST(manager.clean(&log, {KLOG_CLEAN_ROLL}));
    klog::Cursor cursor = MUST(log.cursor(KLOG_OFFSET_LATEST));
    const auto last = [&](std::uint64_t count) {
        MUST(cursor.seek_tail(count));
        std::string keys;
        for (auto records = MUST(cursor.next()); !records.empty(); records = MUST(cursor.next())) {
            for (const klog::RecordRef record : records) keys += record.key_text();
        }
        return keys;
    };
    CHECK(last(3) == "bcd" && last(9) == "abcd" && last(0).empty());
    MUST(manager.close());
    CHECK(cursor.seek_tail(1).status() == KLOG_ERR_CLOSED);
}

void directories(const std::filesystem::path &dir) {
    const std::vector<std::filesystem::path> dirs = {dir / "dead", dir / "first", dir / "second"};
    std::ofstream(dirs[0]) << "not a directory";
    klog::Manager manager = MUST(klog::Manager::open(dirs, {KLOG_OPEN_CREATE_DIRS}));
    const klog::DirectoryId id = {0, 0xff, 0, 7};
    MUST(manager.own(2, "cluster", 1, id.data()));
    CHECK(MUST(manager.dir_id(1)) == std::nullopt && MUST(manager.dir_id(2)) == id);
    CHECK(manager.dir_id(3).status() == KLOG_ERR_END);

    klog::CreateOptions options;
    options.directory_id = id;
    CHECK(manager.create_log("t", 0, options).status() == KLOG_ERR_KAFKA_STORAGE_ERROR);
    options.is_new = true;
    MUST(manager.create_log("t", 0, options));
    MUST(manager.create_log("t", 1, options));
    CHECK(std::filesystem::exists(dirs[2] / "t-0") && std::filesystem::exists(dirs[2] / "t-1"));
    options.log.dir = dirs[1];
    MUST(manager.create_log("t", 2, options));
    CHECK(std::filesystem::exists(dirs[1] / "t-2"));
    CHECK(MUST(MUST(manager.log("t", 3, {KLOG_LOG_NEW})).append("k", "v")) == 0);
}

void tables(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "tables", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.log("t", 3, {KLOG_LOG_CREATE}));
    klog::Table table = MUST(manager.table("t"));
    const std::string large(5000, 'x');
    klog::Batch batch;
    batch.add("a", large, base_time, {{"h", "v"}});
    MUST(table.append_if(log, "a", KLOG_KEY_ABSENT, batch));
    CHECK(table.append_if(log, "a", KLOG_KEY_ABSENT, batch).status() == KLOG_ERR_KEY_MISMATCH);
    const klog::TableRecord found = *MUST(table.get("a"));
    static_assert(std::is_same_v<decltype(**table.get("a")), klog::TableRecord>);
#if KLOG_EXCEPTIONS
    const auto &bound = *table.get("a").value();
    std::optional<klog::TableRecord> plain = table.get("a").value();
    CHECK(bound.key_text() == "a" && plain->key_text() == "a" && table.get("b").value() == std::nullopt);
#endif
    CHECK(found.partition() == 3 && found.value_text() == large && found.headers()[0].key() == "h");
    const klog::RecordCopy copy = *MUST(log.get(found.offset()));
    CHECK(copy.value_text() == large && copy.headers()[0].key() == "h" && !MUST(log.get(found.offset() + 1)));
    MUST(table.append_if(log, "a", found.offset(), {&found.raw(), 1}));
    CHECK(!MUST(table.get("b")) && MUST(table.count()) == 1);
    klog::TableCursor cursor = MUST(table.cursor());
    CHECK(MUST(cursor.next())->offset() == 1 && !MUST(cursor.next()));
    klog::WriteBatch atomic = MUST(manager.write_batch());
    MUST(atomic.append(log, batch));
    MUST(atomic.expect_key(table, log, "a", 1));
    MUST(atomic.write());
    CHECK(atomic.write().status() == KLOG_ERR_KEY_MISMATCH && atomic.failed_item() == 1);
    CHECK(manager.table("t", 3, {10}).status() == KLOG_ERR_LIMIT);
}

void topics(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "topics", {KLOG_OPEN_CREATE_DIRS}));
    MUST(MUST(manager.log("t", 0, {KLOG_LOG_CREATE})).append("k", "late", base_time + 1));
    MUST(MUST(manager.log("t", 4, {KLOG_LOG_CREATE})).append("k", "early", base_time));
    klog::TopicCursor cursor = MUST(manager.topic_cursor("t", {KLOG_CURSOR_MERGE, "g"}));
    const klog::Records records = MUST(cursor.next());
    CHECK(records.size() == 2 && records[0].value_text() == "early" && cursor.partition(0) == 4 && cursor.partition(1) == 0);
    MUST(cursor.commit());
    CHECK(MUST(cursor.next()).empty() && cursor.fd() == -1);
    MUST(MUST(klog::Job::backup(dir / "topics", dir / "history", 0, std::chrono::milliseconds(-1), "h")).wait());
    CHECK(std::filesystem::exists(dir / "history" / "klog.history"));
    for (const char *group : {"g", "h"}) {
        cursor = MUST(manager.topic_cursor("t", {KLOG_CURSOR_FOLLOW, group}));
        CHECK(MUST(cursor.next(std::chrono::milliseconds(1))).empty() && cursor.fd() >= 0);
    }
    CHECK(manager.topic_cursor("other").status() == KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

void queue(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "queue", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log log = MUST(manager.log("q", 0, {KLOG_LOG_CREATE}));
    klog::Batch batch;
    batch.add("k", "first");
    batch.add(std::nullopt, klog::bytes("last"), KLOG_TIMESTAMP_NOW, {{"source", std::nullopt}});
    klog::Appender appender = MUST(log.appender());
    const auto ticket = MUST(appender.add(batch));
    MUST(appender.close(KLOG_CLOSE_KEEP_RESULTS));
    CHECK(MUST(appender.wait(ticket)).last_offset == 1 && appender.add(batch).status() == KLOG_ERR_CLOSED);

    MUST(log.commit_offset("g", 1));
    CHECK(MUST(log.committed_offset("g")) == 1 && MUST(manager.group_offsets()) == "g\tq\t0\t1\t2\n");
    klog::Cursor cursor = MUST(log.resume("g"));
    CHECK(MUST(cursor.position()) == 1);
    CHECK(MUST(cursor.get(KLOG_OFFSET_LAST))->headers()[0].key() == "source");
    CHECK(MUST(cursor.get(0))->value_text() == "first" && !MUST(cursor.get(2)));
    CHECK(MUST(manager.metrics_list(&log)).find("\t1\tgroup\tg\ttopic\tq\tpartition\t0\n") != std::string::npos);
    MUST(log.delete_records(2));
    CHECK(MUST(cursor.skipped()) == 0 && MUST(MUST(log.resume("g")).skipped()) == 1);
    MUST(log.delete_offset("g"));
    CHECK(MUST(MUST(log.resume("g", KLOG_RESET_LATEST)).position()) == 2);
    CHECK(log.resume("g", KLOG_RESET_ERROR).status() == KLOG_ERR_OFFSET_OUT_OF_RANGE);
    CHECK(log.resume("g", 9).status() == KLOG_ERR_INVALID_ARGUMENT);
    klog::Manager consumer = MUST(klog::Manager::open(dir / "queue", {KLOG_OPEN_CONSUMER}));
    MUST(MUST(consumer.log("q", 0)).commit_offset("outside", 2));
    CHECK(MUST(log.committed_offset("outside")) == 2 && log.commit_offset("outside", 2).status() == KLOG_ERR_BUSY);
    CHECK(MUST(klog::partition_for_key(klog::bytes("abc"), 1000)) == 107);
    CHECK(klog::partition_for_key({}, 0).status() == KLOG_ERR_INVALID_PARTITIONS);
}

void writes(const std::filesystem::path &dir) {
    klog::Manager manager = MUST(klog::Manager::open(dir / "writes", {KLOG_OPEN_CREATE_DIRS}));
    klog::Log one = MUST(manager.log("t", 0, {KLOG_LOG_CREATE})), other = MUST(manager.log("t", 1, {KLOG_LOG_CREATE}));
    klog::WriteBatch batch = MUST(manager.write_batch());
    klog::Batch records;
    records.add("k", "v");
    klog_record raw{};
    raw.flags = KLOG_RECORD_HAS_TIMESTAMP;
    raw.timestamp_ms = -7;
    CHECK(!batch.append(other, {&raw, 1}));
    raw.timestamp_ms = base_time;
    MUST(batch.append(one, records));
    MUST(batch.append(other, {&raw, 1}));
    MUST(batch.expect_end(other, 0));
    MUST(batch.commit_offset(one, "g", 0));
    MUST(batch.write());
    CHECK(MUST(batch.result(1)).max_timestamp == base_time);
    CHECK(batch.write().status() == KLOG_ERR_LOG_END_MISMATCH && batch.failed_item() == 2);
    MUST(batch.clear());
    MUST(batch.write());
    CHECK(MUST(one.end_offset()) == 1);
}

void jobs(const std::filesystem::path &dir) {
    klog::Job job = MUST(klog::Job::backup(dir / "queue", dir / "backup"));
    MUST(job.wait());
    CHECK(job.progress().bytes_written > 0 && job.progress().bytes_written == job.progress().bytes_total);
    std::filesystem::create_directory(dir / "backup" / "deleted-0");
    job = MUST(klog::Job::backup(dir / "queue", dir / "backup", KLOG_BACKUP_OVERWRITE | KLOG_BACKUP_PRUNE));
    MUST(job.wait());
    CHECK(!std::filesystem::exists(dir / "backup" / "deleted-0"));
    CHECK(klog::Job::backup(dir / "queue", dir / "backup", 4).status() == KLOG_ERR_INVALID_ARGUMENT);
    job = MUST(klog::Job::verify(dir / "backup"));
    MUST(job.wait());
    const std::string report = MUST(job.report());
    CHECK(report.find("no topic id") != report.npos && report.find("failed") == report.npos);
    CHECK(klog::Job::verify(dir / "missing").status() == KLOG_ERR_LOG_DIR_NOT_FOUND);
}

void append(klog::Log &log) {
    CHECK(MUST(log.append("k0", "v0", base_time)) == 0);
    CHECK(MUST(log.append(std::nullopt, klog::bytes("v1"), base_time + 1)) == 1);
    CHECK(MUST(log.append(klog::bytes(""), std::nullopt, base_time + 2)) == 2);
    klog::Batch batch;
    CHECK(batch.empty());
    for (int n = 3; n < 10; n++) {
        const std::string key = "k" + std::to_string(n);
        batch.add(klog::bytes(key), klog::bytes("value"), base_time + n,
                  {{"source", klog::bytes("test")}, {"none", std::nullopt}});
    }
    klog::AppendOptions zstd;
    zstd.compression = KLOG_COMPRESSION_ZSTD;
    const auto appended = MUST(log.append(batch, zstd));
    CHECK(appended.first_offset == 3 && appended.last_offset == 9 && batch.size() == 7);
    batch.clear();
    batch.add("k10", "v10", base_time + 10);
    zstd.expected_log_end = 99;
    auto refused = log.append(batch, zstd);
    CHECK(!refused && refused.status() == KLOG_ERR_LOG_END_MISMATCH && refused.error().offset() == 10);
    CHECK(refused.error().message().find("99") != std::string_view::npos);
    CHECK(std::string(refused.error().status_name()) == "KLOG_ERR_LOG_END_MISMATCH");
    MUST(log.append(batch));
    const auto batch_bytes = MUST(klog::encode(batch, 0, {}));
    std::byte unpacked[512];
    klog::Decoder decoder(batch_bytes);
    CHECK(MUST(decoder.next_packed(unpacked)) == batch.packed().size() && MUST(decoder.next_packed(unpacked)) == 0);
    CHECK(MUST(log.append_raw(batch_bytes)).first_offset == 11);
    klog_record record{};
    record.value = "raw";
    record.value_len = 3;
    CHECK(MUST(log.append(klog::span<const klog_record>(&record, 1))).first_offset == 12);
    CHECK(!MUST(klog::encode(klog::span<const klog_record>(&record, 1))).empty());
    klog::AppendOptions producer;
    producer.producer_id = 5;
    producer.flags = KLOG_APPEND_TRANSACTIONAL;
    CHECK(MUST(log.append(batch, producer)).first_offset == 13);
    CHECK(MUST(log.producers()).find('5') != std::string::npos);
    CHECK(MUST(log.append_marker(5, 0, false, 0)).first_offset == 14);
    CHECK(MUST(log.aborted_txns(0, 15)).size() == 1);
    CHECK(MUST(log.end_offset()) == 15);
}

void scan(const klog::Log &log) {
    klog::ReadOptions four;
    four.max_records = 4;
    four.isolation = KLOG_ISOLATION_LOG_END;
    klog::Cursor cursor = MUST(log.cursor(0, four));
    std::int64_t next = 0;
    int calls = 0;
    auto records = cursor.next();
    for (; records && !records->empty(); records = cursor.next(), calls++) {
        CHECK(records->size() <= 4);
        for (klog::RecordRef record : *records) {
            CHECK(record.offset() == next++);
            if (record.offset() == 1) CHECK(!record.key() && record.value_text() == "v1");
            if (record.offset() == 2) CHECK(record.key() && record.key()->empty() && !record.value());
            if (record.offset() == 4) {
                CHECK(record.headers().size() == 2 && record.timestamp_ms() == base_time + 4);
                CHECK(record.headers()[0].key() == "source" && klog::text(*record.headers()[0].value()) == "test");
                CHECK(!record.headers()[1].value() && record.key_text() == "k4" && !record.is_control());
            }
        }
    }
    MUST(std::move(records));
    CHECK(next == 14 && calls >= 4 && cursor.result().log_end_offset == 15);
    MUST(cursor.seek(9));
    std::byte packed[512];
    CHECK(MUST(cursor.next_packed(packed)) > 32);
    MUST(cursor.seek(99));
    CHECK(cursor.next().status() == KLOG_ERR_OFFSET_OUT_OF_RANGE);
    MUST(cursor.close());
    CHECK(cursor.next().status() == KLOG_ERR_NULL_HANDLE);
    CHECK(!cursor.close());
}

void batches(klog::Log &log) {
    std::vector<std::byte> buffer(4096);
    const auto read = MUST(log.read(3, buffer));
    CHECK(read.first_offset == 3 && read.bytes > 0);
    CHECK(log.read(3, klog::span<std::byte>(buffer.data(), 10)).status() == KLOG_ERR_BUFFER_TOO_SMALL);
    klog::View view = MUST(log.view(3));
    CHECK(view.first_offset() == 3 && view.next_offset() == 15 && view.data().size() == read.bytes);
    CHECK(std::memcmp(view.data().data(), buffer.data(), view.data().size()) == 0);
    CHECK(pread(view.fd(), buffer.data(), view.data().size(), static_cast<off_t>(view.position())) ==
          static_cast<ssize_t>(view.data().size()));
    CHECK(std::memcmp(view.data().data(), buffer.data(), view.data().size()) == 0);

    klog::Decoder decoder(view.data());
    std::int64_t next = 3;
    auto records = decoder.next();
    for (; records && !records->empty(); records = decoder.next())
        for (klog::RecordRef record : *records) {
            if (record.offset() > 2 && record.offset() < 10) CHECK(record.headers().size() == 2);
            CHECK(record.offset() == next++);
        }
    MUST(std::move(records));
    CHECK(next == 14 && decoder.left().empty());
    buffer[70] ^= std::byte{1};
    klog::Decoder damaged(klog::bytes_view(buffer.data(), view.data().size()));
    CHECK(damaged.next().status() == KLOG_ERR_CORRUPT_MESSAGE);

    klog::View other = std::move(view);
    CHECK(!view && other && other.data().size() == read.bytes);
    view = std::move(other);
    CHECK(view && !other);
    MUST(view.close());
    CHECK(MUST(log.view(15)).empty());
    CHECK(log.view(16).status() == KLOG_ERR_OFFSET_OUT_OF_RANGE);
}

void offsets(klog::Log &log) {
    CHECK(MUST(log.offset_for_time(base_time + 5)).offset == 5);
    CHECK(MUST(log.offset_for_time(KLOG_TIMESTAMP_EARLIEST)).offset == 0);
    CHECK(MUST(log.offset_for_epoch(0)).end_offset == 15);
    MUST(log.assign_epoch(1, 15));
    CHECK(MUST(log.set_high_watermark(15)) == 15);
    CHECK(MUST(log.info()).log_end_offset == 15);
    MUST(log.flush());
    CHECK(MUST(log.roll()) == 15);
    CHECK(MUST(log.delete_records(4)) == 4);
    CHECK(log.delete_records(99).status() == KLOG_ERR_OFFSET_OUT_OF_RANGE);
    CHECK(MUST(log.truncate_to(14)) && !MUST(log.truncate_to(99)));
    klog::Cursor cursor = MUST(log.cursor(KLOG_OFFSET_LATEST));
    MUST(log.truncate_fully(100));
    const auto truncated = cursor.next();
    CHECK(!truncated && truncated.error().is_log_truncation() && MUST(cursor.position()) == 100);
    CHECK(MUST(cursor.next()).empty());
    CHECK(MUST(log.end_offset()) == 100);
}

void maintenance(klog::Manager &manager, klog::Log &log) {
    CHECK(MUST(manager.list()).find("orders-0") != std::string::npos);
    CHECK(MUST(manager.report()).empty());
    CHECK(MUST(manager.metrics_text()).find("# EOF") != std::string::npos);
    CHECK(MUST(manager.info()).logs == 1);
    klog::Events events = MUST(manager.events(KLOG_EVENT_ROLLED));
    CHECK(events.fd() >= 0 && events.poll().status() == KLOG_ERR_TIMED_OUT);
    MUST(log.append("key", "value"));
    MUST(log.roll());
    CHECK(MUST(events.poll()).find("orders-0") != std::string::npos);
    MUST(manager.retain(&log));
    MUST(manager.retain(nullptr, KLOG_DRY_RUN));
    MUST(manager.flush());
    MUST(manager.refresh());
    MUST(manager.tick(base_time + 1000));
    klog::Config changes = MUST(klog::Config::broker());
    MUST(changes.set("log.retention.ms", "5000"));
    CHECK(changes.set("log.retention.mss", "5000").status() == KLOG_ERR_UNKNOWN_CONFIG);
    CHECK(MUST(changes.get("log.retention.ms")) == "5000");
    MUST(manager.set_config(changes));
    klog::Config topic = MUST(klog::Config::topic());
    MUST(topic.load("retention.ms=7\n"));
    MUST(log.set_config(topic));
    klog::Config single = MUST(klog::Config::topic());
    MUST(single.set("flush.ms", "9"));
    MUST(log.alter_config(single));
    CHECK(MUST(log.describe_config()).find("\nretention.ms\t7\tDYNAMIC_TOPIC_CONFIG\t-\n") != std::string::npos);
    MUST(log.alter_config(single, "retention.ms, segment.ms"));
    CHECK(MUST(log.describe_config()).find("\nretention.ms\t5000\tDYNAMIC_BROKER_CONFIG\t-\n") != std::string::npos);
    klog::Cancel cancel = MUST(klog::Cancel::create());
    cancel.fire();
    CHECK(!log.move_to(7, std::chrono::milliseconds(1), &cancel));
}

void backpressure(klog::Manager &manager) {
    klog::Log log = MUST(manager.log("outbox", 0, {KLOG_LOG_CREATE}));
    klog::Cancel cancel = MUST(klog::Cancel::create());
    cancel.fire();
    const std::string value(3000, 'v');
    klog::Config limit = MUST(klog::Config::topic());
    MUST(limit.load("retention.ms=-1\nretention.bytes=5000\nklog.on.full=refuse\n"));
    MUST(log.alter_config(limit));
    MUST(log.append("k", value));
    CHECK(log.append("k", value).status() == KLOG_ERR_LOG_FULL);
    CHECK(log.wait_for_space(0, std::chrono::milliseconds(1)).status() == KLOG_ERR_TIMED_OUT);
    CHECK(log.wait_for_space(0, std::chrono::milliseconds(-1), &cancel).status() == KLOG_ERR_CANCELLED);
    MUST(log.delete_records(MUST(log.end_offset())));
    MUST(log.wait_for_space());
    CHECK(MUST(log.append("k", value)) == 1);
}

/* Runs what waits in another thread, and what should end it once it waits, or before: both must do. */
template <class Waits, class Ends>
auto ended(Waits &&waits, Ends &&ends) {
    std::optional<decltype(waits())> answer;
    std::thread thread([&] { answer.emplace(waits()); });
    ends();
    thread.join();
    return *std::move(answer);
}

void waiting(klog::Manager &manager, klog::Log &log) {
    using std::chrono::milliseconds;
    const std::int64_t end = MUST(log.end_offset());
    klog::WaitOptions look;
    look.timeout = milliseconds(0);
    CHECK(log.wait(end, look).status() == KLOG_ERR_TIMED_OUT && MUST(log.wait(end - 1)) == end);
    CHECK(MUST(ended([&] { return log.wait(end); }, [&] { MUST(log.append("wake", "up")); })) == end + 1);
    klog::Cancel cancel = MUST(klog::Cancel::create());
    klog::WaitOptions cancelled;
    cancelled.cancel = &cancel;
    CHECK(ended([&] { return log.wait(end + 1, cancelled); }, [&] { cancel.fire(); }).status() == KLOG_ERR_CANCELLED);
    CHECK(log.wait(end, cancelled).status() == KLOG_ERR_CANCELLED);
    cancelled.kind = 99;
    CHECK(log.wait(end, cancelled).status() == KLOG_ERR_INVALID_ARGUMENT);

    /* Reads and cursors that wait: what comes, nothing when the time is up, the token. */
    std::byte buffer[512];
    klog::ReadOptions patient;
    patient.timeout = milliseconds(-1);
    const auto came = ended([&] { return log.read(end + 1, buffer, patient); }, [&] { MUST(log.append("k", "v")); });
    CHECK(came && came->first_offset == end + 1);
    patient.cancel = &cancel;
    CHECK(log.read(end + 2, buffer, patient).status() == KLOG_ERR_CANCELLED);
    patient.timeout = milliseconds(1);
    patient.cancel = nullptr;
    CHECK(MUST(log.read(end + 2, buffer, patient)).bytes == 0);
    const klog::View nothing = MUST(log.view(end + 2, patient));
    CHECK(nothing.empty() && nothing.fd() == -1 && nothing.next_offset() == end + 2);
    klog::Cursor brief = MUST(log.cursor(end + 2, patient));
    CHECK(MUST(brief.next()).empty() && MUST(brief.next_packed(buffer)) == 0 && brief.result().log_end_offset == end + 2);
    klog::Cancel stop = MUST(klog::Cancel::create());
    patient.timeout = milliseconds(-1);
    patient.cancel = &stop;
    klog::Cursor tail = MUST(log.cursor(end + 2, patient));
    auto tailed = ended([&] { return tail.next(); }, [&] { MUST(log.append("k", "tailed")); });
    CHECK(tailed && tailed->size() == 1 && (*tailed)[0].value_text() == "tailed");
    CHECK(ended([&] { return tail.next(); }, [&] { stop.fire(); }).status() == KLOG_ERR_CANCELLED);

    klog::Waiter waiter = MUST(manager.waiter());
    klog_ready room[4];
    CHECK(waiter.fd() >= 0 && waiter.poll(room).status() == KLOG_ERR_TIMED_OUT);
    MUST(waiter.arm(log, end + 3, 7));
    look.kind = KLOG_WAIT_DURABLE;
    MUST(waiter.arm(log, end + 3, 8, look));
    const auto late = MUST(waiter.poll(room));
    CHECK(late.size() == 1 && late[0].user_data == 8 && late[0].status == KLOG_ERR_TIMED_OUT && late[0].offset == -1);
    const auto ready = MUST(ended([&] { return waiter.poll(room, milliseconds(-1)); }, [&] { MUST(log.append("k", "v")); }));
    CHECK(ready.size() == 1 && ready[0].user_data == 7 && ready[0].offset == end + 4 && ready[0].log.id == log.raw().id);
    CHECK(waiter.arm(log, 0, 9, cancelled).status() == KLOG_ERR_INVALID_ARGUMENT);
    klog::Waiter other = std::move(waiter);
    CHECK(waiter.poll(room).status() == KLOG_ERR_NULL_HANDLE && other.fd() >= 0);
    MUST(other.close());
    klog::Events events = MUST(manager.events());
    CHECK(events.poll(milliseconds(-1), &stop).status() == KLOG_ERR_CANCELLED);
}

void many(klog::Manager &manager, klog::Log &log) {
    const std::int64_t end = MUST(log.end_offset());
    klog::AppenderOptions lots;
    lots.append.compression = KLOG_COMPRESSION_LZ4;
    klog::Appender appender = MUST(log.appender(lots));
    const auto one = MUST(appender.add("k", "one", base_time));
    klog::Batch batch;
    batch.add("k", "two", base_time);
    batch.add("k", "three", base_time);
    const auto two = MUST(appender.add(batch));
    CHECK(one > 0 && two > one);
    CHECK(MUST(appender.wait(two)).first_offset == end + 1 && MUST(appender.wait(one)).first_offset == end);
    CHECK(MUST(appender.wait(two)).records == 2 && MUST(log.end_offset()) == end + 3);
    klog::Cancel fired = MUST(klog::Cancel::create());
    fired.fire();
    const auto three = MUST(appender.add(std::nullopt, klog::bytes("four"), base_time));
    CHECK(appender.wait(three, std::chrono::milliseconds(-1), &fired).status() == KLOG_ERR_CANCELLED);
    MUST(appender.flush());
    CHECK(MUST(appender.wait(three)).last_offset == end + 3);
    CHECK(appender.wait(99).status() == KLOG_ERR_INVALID_ARGUMENT);
    MUST(appender.add("k", "five", base_time));
    MUST(appender.close());
    CHECK(MUST(log.end_offset()) == end + 5 && appender.flush().status() == KLOG_ERR_NULL_HANDLE);
    appender = MUST(log.appender());
    MUST(appender.add("k", "dropped"));
    MUST(appender.close(KLOG_CLOSE_DISCARD));
    {
        klog::Appender brief = MUST(log.appender());
        MUST(brief.add("k", "six"));
    }
    CHECK(MUST(log.end_offset()) == end + 6);
    klog::AppenderOptions wrong;
    wrong.append.expected_log_end = 1;
    CHECK(log.appender(wrong).status() == KLOG_ERR_INVALID_ARGUMENT);

    klog::Log second = MUST(manager.log("payments", 0, {KLOG_LOG_CREATE}));
    klog_packed_item items[] = {klog::append_item(log, batch), klog::append_item(second, batch),
                                klog::append_item(klog::Log(), batch)};
    CHECK(manager.append_many(klog::span<klog_packed_item>(items, 2)) && items[0].first_offset == end + 6);
    CHECK(items[1].last_offset == 1 && items[1].status == KLOG_OK);
    CHECK(manager.append_many(items).status() == KLOG_ERR_NULL_HANDLE && items[2].first_offset == -1);
    CHECK(items[0].status == KLOG_OK && items[2].status == KLOG_ERR_NULL_HANDLE && MUST(second.end_offset()) == 4);
    klog_record record{};
    record.value = "raw";
    record.value_len = 3;
    klog_append_item item[] = {klog::append_item(second, klog::span<const klog_record>(&record, 1))};
    CHECK(manager.append_many(item) && item[0].first_offset == 4);
    MUST(second.delete_log());
}

void cleaning(klog::Manager &manager) {
    klog::Config compact = MUST(klog::Config::topic());
    MUST(compact.set("cleanup.policy", "compact"));
    klog::Log log = MUST(manager.log("prices", 0, {KLOG_LOG_CREATE, &compact}));
    for (int n = 0; n < 10; n++) MUST(log.append(n % 2 == 0 ? "even" : "odd", std::to_string(n)));
    klog::CleanOptions roll;
    roll.flags = KLOG_CLEAN_ROLL | KLOG_DRY_RUN;
    CHECK(MUST(manager.clean(&log, roll)).records_kept == 2 && MUST(log.info()).segments <= 2);
    MUST(log.pause_cleaning());
    roll.flags = KLOG_CLEAN_ROLL;
    CHECK(manager.clean(&log, roll).status() == KLOG_ERR_CLEAN_PAUSED);
    MUST(log.resume_cleaning());
    CHECK(log.resume_cleaning().status() == KLOG_ERR_INVALID_ARGUMENT);
    CHECK(log.await_cleaning(10, std::chrono::milliseconds(0)).status() == KLOG_ERR_TIMED_OUT);
    const auto cleaned = MUST(manager.clean(&log, roll));
    CHECK(cleaned.records_read == 10 && cleaned.records_kept == 2 && cleaned.first_dirty_offset == 10);
    MUST(log.await_cleaning(10));
    CHECK(MUST(log.cleaning()).phase == KLOG_CLEAN_PHASE_IDLE);
    MUST(manager.clean());
    klog::Cancel fired = MUST(klog::Cancel::create());
    fired.fire();
    roll.cancel = &fired;
    roll.first_dirty_offset = 0;
    CHECK(manager.clean(&log, roll).status() == KLOG_ERR_CANCELLED);
    MUST(log.delete_log());
}

void told(klog::Manager &manager, const klog::Log &log) {
    std::uint32_t count = 0;
    while (klog::describe_metric(count)) count++;
    CHECK(klog::describe_metric(count).status() == KLOG_ERR_END && *MUST(klog::describe_metric(0)).name != 0);
    CHECK(MUST(manager.metrics()).size() == count && MUST(manager.metrics(&log)).size() == count);
    CHECK(MUST(klog::Config::describe(0)).find("type") != std::string::npos || !MUST(klog::Config::describe(0)).empty());
    CHECK(klog::Config::describe(10000).status() == KLOG_ERR_END);
    const auto dir = MUST(manager.dir(0));
    CHECK(dir.second == KLOG_OK && dir.first.filename() == "data" && manager.dir(1).status() == KLOG_ERR_END);
    CHECK(klog::open_progress(dir.first).status() == KLOG_ERR_END);
    MUST(manager.checkpoint(KLOG_CHECKPOINT_RECOVERY_POINT));
    MUST(manager.own(0, "a-cluster", 1));
    CHECK(manager.own(0, "another", 1).status() == KLOG_ERR_INVALID_ARGUMENT);
    CHECK(!manager.retry("none", 0) && !manager.resolve("none", 0, 0) && !manager.promote("none", 0));
}

#if KLOG_EXCEPTIONS
void exceptions(const klog::Log &log) {
    try {
        log.view(-5).value();
        CHECK(false);
    } catch (const std::exception &error) {
        CHECK(std::string(error.what()).find("-5") != std::string::npos);
    }
    try {
        klog::Log().flush().value();
        CHECK(false);
    } catch (const klog::Error &error) {
        CHECK(error.status() == KLOG_ERR_NULL_HANDLE && error.is_caller_bug());
    }
    CHECK(log.end_offset().value() > 0);
}
#endif

} // namespace

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    const std::filesystem::path dir = argv[1];
    MUST(klog::check_library());
    CHECK(klog::Manager::open(dir / "missing").status() == KLOG_ERR_LOG_DIR_NOT_FOUND);

    klog::Config config = MUST(klog::Config::broker());
    MUST(config.set_topic("orders", "segment.ms", "100000"));
    klog::ManagerOptions options{KLOG_OPEN_CREATE_DIRS, &config};
    options.now_ms = base_time;
    klog::Manager manager = MUST(klog::Manager::open(dir / "data", options));
    auto locked = klog::Manager::open(dir / "data");
    CHECK(locked.status() == KLOG_ERR_DIR_LOCKED && !locked.error().path().empty());
    auto missing = manager.log("orders", 0);
    CHECK(missing.status() == KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    CHECK(std::string(missing.error().kafka_name()) == "UNKNOWN_TOPIC_OR_PARTITION");
    klog::Log log = MUST(manager.log("orders", 0, {KLOG_LOG_CREATE | KLOG_LOG_MANUAL_HW}));
    append(log);
    MUST(log.set_high_watermark(15));
    scan(log);
    batches(log);
    offsets(log);
    maintenance(manager, log);
    told(manager, log);
    {
        klog::Log other = MUST(manager.log("other", 0, {KLOG_LOG_CREATE}));
        MUST(other.append("first", "record"));
        waiting(manager, other);
        many(manager, other);
        cleaning(manager);
        backpressure(manager);
        MUST(other.delete_log());
    }
#if KLOG_EXCEPTIONS
    exceptions(log);
#endif

    /* The manager goes first; what was made of it answers, and a view goes on. */
    klog::View view = MUST(log.view(100));
    klog::Cursor cursor = MUST(log.cursor(100));
    klog::Appender appender = MUST(log.appender());
    const auto queued = MUST(appender.add("k", "queued"));
    klog::Waiter waiter = MUST(manager.waiter());
    klog_ready room[1];
    CHECK(ended([&] { return log.wait(102); }, [&] { MUST(manager.close()); }).status() == KLOG_ERR_CLOSED);
    CHECK(!manager.close() && appender.add("k", "v").status() == KLOG_ERR_CLOSED);
    CHECK(waiter.poll(room).status() == KLOG_ERR_CLOSED && MUST(appender.wait(queued)).first_offset == 101);
    MUST(appender.flush());
    CHECK(log.end_offset().status() == KLOG_ERR_CLOSED && cursor.next().status() == KLOG_ERR_CLOSED);
    CHECK(MUST(klog::Decoder(view.data()).next()).size() == 1);
    MUST(log.close());

    klog::Manager again = MUST(klog::Manager::open({dir / "data"}));
    CHECK(MUST(again.info()).open_handles == 6);
    klog::Log found = MUST(again.log("orders", 0));
    CHECK(MUST(found.end_offset()) == 102);
    MUST(found.delete_log());
    statuses();
    earliest(dir);
    exact_truncation(dir);
    segments(dir);
    producer_state(dir);
    rising_high_watermark(dir);
    released_high_watermark(dir);
    tail(dir);
    directories(dir);
    tables(dir);
    topics(dir);
    queue(dir);
    jobs(dir);
    writes(dir);
    std::printf("%d checks\n", checks);
    return 0;
}
