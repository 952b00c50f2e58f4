//go:build !klog_dynamic && !musl

package klog

// The library of this repository, linked in. `make go-lib` builds it, and writes klog_library.h beside this file: that
// header holds the library's checksum, so that the go command, which hashes headers but not archives, links anew when
// the library has changed. The unwinder is linked in too, because small images have no libgcc_s.

/*
#cgo CFLAGS: -I${SRCDIR}/../../include -I${SRCDIR}/lib
#cgo linux,amd64 LDFLAGS: ${SRCDIR}/lib/linux_amd64/libklog.a
#cgo linux,arm64 LDFLAGS: ${SRCDIR}/lib/linux_arm64/libklog.a
#cgo darwin,amd64 LDFLAGS: ${SRCDIR}/lib/darwin_amd64/libklog.a
#cgo darwin,arm64 LDFLAGS: ${SRCDIR}/lib/darwin_arm64/libklog.a
#cgo linux LDFLAGS: -static-libgcc -lpthread -ldl -lm

#include <limits.h>
#if defined(__linux__) && !defined(__GLIBC__) && !defined(__ANDROID__)
#error "this system has musl: build with -tags musl"
#endif

#if !__has_include("klog_library.h")
#error "klog's library is not built: run `make go-lib` at the root of klog's repository, or build with -tags klog_dynamic"
#else
#include "klog_library.h"
// `go run` reuses an executable unless the compiled package differs.
__attribute__((used)) static const char klog_library_sum[] = KLOG_LIBRARY_SUM;
#endif
*/
import "C"
