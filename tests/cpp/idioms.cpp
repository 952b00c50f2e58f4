/* Common C++ idioms that must compile, must not dangle and must not lose records. Usage: idioms DIR */
#include "klog.hpp"

#include <cstdio>
#include <stdexcept>
#include <string>
#include <type_traits>

namespace {

using std::filesystem::path;

void check(bool condition, const char *what, int line) {
    if (!condition) throw std::runtime_error("line " + std::to_string(line) + ": " + what);
}

#define CHECK(condition) check((condition), #condition, __LINE__)

klog::Manager open_manager(const path &dir) { return klog::Manager::open(dir, {KLOG_OPEN_CREATE_DIRS}).value(); }

klog::Log open_log(klog::Manager &manager) { return manager.log("t", 0, {KLOG_LOG_CREATE}).value(); }

std::string show(std::optional<klog::bytes_view> data) { return data ? std::string(klog::text(*data)) : "null"; }

/* Formats each record as "key=value[header=value] ". */
std::string contents(const klog::Log &log) {
    auto cursor = log.cursor(KLOG_OFFSET_EARLIEST).value();
    std::string all;
    for (auto records = cursor.next().value(); !records.empty(); records = cursor.next().value()) {
        for (auto record : records) {
            all += show(record.key()) + "=" + show(record.value());
            for (auto header : record.headers()) all += "[" + std::string(header.key()) + "=" + show(header.value()) + "]";
            all += " ";
        }
    }
    return all;
}

void a_temporary_result_does_not_dangle(const path &dir) {
    auto &&manager = klog::Manager::open(dir, {KLOG_OPEN_CREATE_DIRS}).value();
    auto &&log = *manager.log("t", 0, {KLOG_LOG_CREATE});
    log.append("k", "v").value();
    auto cursor = log.cursor(KLOG_OFFSET_EARLIEST).value();
    std::string all;
    for (auto record : cursor.next().value()) all += record.value_text();
    cursor.seek(0).value();
    for (auto record : *cursor.next()) all += record.value_text();
    CHECK(all == "vv");

    std::string listed;
    for (char c : manager.list().value()) listed += c;
    const auto list = manager.list();
    CHECK(!listed.empty() && listed == list.value());

    const klog::Error &with_value = manager.log("missing", 0).error();
    const klog::Error &without_value = log.commit_offset("g", 99).error();
    CHECK(with_value.status() == KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    CHECK(without_value.status() == KLOG_ERR_OFFSET_OUT_OF_RANGE);
}

void a_header_takes_text_bytes_or_null(const path &dir) {
    auto manager = open_manager(dir);
    auto log = open_log(manager);
    const std::string string = "s";
    const char *missing = nullptr;
    const std::vector<klog::Header> headers = {klog::Header{"a", "v"}, {"b", string}, {"c", std::string_view()}, {"d", missing}};
    klog::Batch batch;
    batch.add("k", "v", KLOG_TIMESTAMP_NOW, headers);
    batch.add("k", std::nullopt, KLOG_TIMESTAMP_NOW, {{"e", "v"}, {"f", std::nullopt}, {"g", nullptr}});
    batch.add(klog::bytes("k"), klog::bytes("v"), KLOG_TIMESTAMP_NOW, {{"h", ""}});
    log.append(batch).value();
    CHECK(contents(log) == "k=v[a=v][b=s][c=][d=null] k=null[e=v][f=null][g=null] k=v[h=] ");
}

void a_header_value_still_works_as_an_optional() {
    static_assert(std::is_aggregate_v<klog::Header> && std::is_trivially_copyable_v<klog::Header>);
    const std::vector<std::byte> vector(2);
    const std::optional<klog::bytes_view> optional = klog::bytes("abc");
    CHECK(show(klog::Header{"k", vector}.value).size() == 2 && show(klog::Header{"k", optional}.value) == "abc");
    CHECK(show(klog::Header{"k", {{vector.data(), 1}}}.value).size() == 1);
    klog::Header header{"k", {}};
    CHECK(header.value == std::nullopt && !klog::Header().value);
    header.value = klog::bytes("v");
    auto &[key, value] = header;
    std::optional<klog::bytes_view> &reference = value;
    CHECK(key == "k" && show(reference) == "v");
    header.value = std::nullopt;
    CHECK(!reference);
    header.value = optional;
    CHECK(show(reference) == "abc");
    header.value = {};
    CHECK(!reference);
}

/* Calls add(key, value) with each mix of argument types, and returns what a log must then contain. */
template <class Add>
std::string add_every_mix(const Add &add) {
    add("k", std::nullopt);
    add(std::nullopt, "v");
    add(std::string("k"), klog::bytes("v"));
    add(klog::bytes("k"), std::string_view());
    add("k", nullptr);
    add(std::nullopt, std::nullopt);
    add("k", "v");
    return "k=null null=v k=v k= k=null null=null k=v ";
}

void keys_and_values_mix_text_bytes_and_null(const path &dir) {
    auto manager = open_manager(dir);
    auto log = open_log(manager);
    auto appender = log.appender().value();
    klog::Batch batch;
    std::string expected = add_every_mix([&](const auto &key, const auto &value) { log.append(key, value).value(); });
    expected += add_every_mix([&](const auto &key, const auto &value) { appender.add(key, value).value(); });
    appender.flush().value();
    expected += add_every_mix([&](const auto &key, const auto &value) { batch.add(key, value); });
    log.append(batch).value();
    /* Braces are an empty string beside text, and null beside bytes. */
    log.append({}, "v").value();
    log.append({}, klog::bytes("v")).value();
    CHECK(contents(log) == expected + "=v null=v ");
    CHECK(klog::partition_for_key("abc", 1000).value() == 107);
}

std::int64_t stored_after_close(const path &dir, std::uint32_t flags) {
    {
        // Without a thread, the records stay queued until the close.
        auto manager = klog::Manager::open(dir, {KLOG_OPEN_CREATE_DIRS | KLOG_OPEN_NO_BACKGROUND}).value();
        auto log = open_log(manager);
        auto appender = log.appender().value();
        for (int n = 0; n < 1000; n++) appender.add("k", "v").value();
        manager.close(flags).value();
    }
    auto manager = open_manager(dir);
    return open_log(manager).end_offset().value();
}

void closing_the_manager_stores_queued_records(const path &dir) {
    CHECK(stored_after_close(dir / "closed", 0) == 1000);
    CHECK(stored_after_close(dir / "abandoned", KLOG_CLOSE_ABANDON) == 0);
}

void an_open_directory_verifies_after_a_roll(const path &dir) {
    auto config = klog::Config::topic().value();
    config.load("segment.bytes=1048576\nretention.ms=-1\n").value();
    auto manager = open_manager(dir);
    auto log = manager.log("t", 0, {KLOG_LOG_CREATE, &config}).value();
    for (int n = 0; n < 150; n++) log.append("k", std::string(10000, 'x')).value();
    manager.flush().value();
    CHECK(log.info().value().segments == 2);
    klog::Job::verify(dir).value().wait().value();
}

} // namespace

int main(int argc, char **argv) try {
    if (argc != 2) return 2;
    const path dir = argv[1];
    a_temporary_result_does_not_dangle(dir / "results");
    a_header_takes_text_bytes_or_null(dir / "headers");
    a_header_value_still_works_as_an_optional();
    keys_and_values_mix_text_bytes_and_null(dir / "mixed");
    closing_the_manager_stores_queued_records(dir);
    an_open_directory_verifies_after_a_roll(dir / "rolled");
    return 0;
} catch (const std::exception &error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
}
