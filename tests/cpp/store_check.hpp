/* The assertions of the tests of the store. A failure ends the process. */
#ifndef KLOG_TESTS_STORE_CHECK_HPP
#define KLOG_TESTS_STORE_CHECK_HPP

#include "klog.hpp"

#include <cstdio>
#include <cstdlib>

inline void check(bool condition, const char *what, int line) {
    if (condition) return;
    std::fprintf(stderr, "line %d: %s\n", line, what);
    std::_Exit(1);
}

template <class T>
T must(klog::Result<T> result, int line = __builtin_LINE()) {
    check(result.has_value(), result ? "" : result.error().what(), line);
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

inline klog::Message present(klog::Result<std::optional<klog::Message>> result, int line = __builtin_LINE()) {
    if (auto message = must(std::move(result), line)) return *message;
    check(false, "there is no record", line);
    std::abort();
}

#define CHECK(...) check((__VA_ARGS__), #__VA_ARGS__, __LINE__)

#endif /* KLOG_TESTS_STORE_CHECK_HPP */
