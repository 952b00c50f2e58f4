//go:build !klog_dynamic && musl

package klog

// With -tags musl: the library for systems with musl, such as Alpine.

/*
#cgo CFLAGS: -I${SRCDIR}/../../include -I${SRCDIR}/lib
#cgo linux,amd64 LDFLAGS: ${SRCDIR}/lib/linux_amd64_musl/libklog.a
#cgo linux,arm64 LDFLAGS: ${SRCDIR}/lib/linux_arm64_musl/libklog.a
#cgo LDFLAGS: -static-libgcc -lpthread -ldl -lm

#include <limits.h>
#if defined(__GLIBC__)
#error "-tags musl is for systems with musl; this one has glibc"
#endif
*/
import "C"
