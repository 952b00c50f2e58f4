/* Assertions for steps that must succeed. */
#ifndef HOST_REQUIRE_H
#define HOST_REQUIRE_H

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define COUNT(array) ((int)(sizeof(array) / sizeof *(array)))
#define REQUIRE(condition) ((condition) ? (void)0 : requirement_failed(__FILE__, __LINE__, #condition))

__attribute__((noreturn)) static inline void requirement_failed(const char *file, int line, const char *condition) {
    fprintf(stderr, "%s:%d: %s is false (errno %d)\n", file, line, condition, errno);
    _exit(2);
}

#endif
