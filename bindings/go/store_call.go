package klog

// #include "shim.h"
import "C"

import (
	"context"
	"time"
)

// storeCall is a call of a function that takes a klog_call.
type storeCall func(*C.klog_call, *C.klog_error) C.klog_status

// storeCaller is callStore, or a function that adds a wait to it.
type storeCaller func(context.Context, storeCall) error

// callStore makes a call that ctx can cancel.
func callStore(ctx context.Context, call storeCall) error {
	return cancellable(ctx, func(token C.klog_cancel, err *C.klog_error) C.klog_status {
		return call(&C.klog_call{timeout_ms: -1, cancel: token}, err)
	})
}

// deadlineSlackMS is added to the timeout of a write, so that the context ends the call and its error is reported.
const deadlineSlackMS = 1000

// deliveryContext is the key under which a context holds the *C.klog_delivery of the record that is being handled.
type deliveryContext struct{}

// asWrite adds to a call what a full store needs to know: how long the write can wait, and whose output it is.
func asWrite(ctx context.Context, call storeCall) storeCall {
	return func(with *C.klog_call, err *C.klog_error) C.klog_status {
		// A job's time limit may pass later than its deadline says.
		if deadline, has := ctx.Deadline(); has && !isTimeLimit(ctx, deadline) {
			with.timeout_ms = millis(time.Until(deadline)) + deadlineSlackMS
		}
		if job, has := ctx.Value(deliveryContext{}).(*C.klog_delivery); has {
			with.flags |= C.KLOG_CALL_FOR_JOB
			whole := C.klog_job_call{call: *with, job: *job}
			with = &whole.call
		}
		return call(with, err)
	}
}

// readText is Store.read for a call that returns a text.
func (s *Store) readText(ctx context.Context, ask func(*C.klog_call, *C.char, C.size_t, *C.size_t, *C.klog_error) C.klog_status) (result string, failed error) {
	failed = s.read(ctx, func(call *C.klog_call, err *C.klog_error) (status C.klog_status) {
		// read reports the error, with the cause of a cancellation.
		result, _ = text(func(buf *C.char, size C.size_t, needed *C.size_t, _ *C.klog_error) C.klog_status {
			status = ask(call, buf, size, needed, err)
			return status
		})
		return status
	})
	return result, failed
}

// requiredChars is chars for an argument that must not be null.
func requiredChars(s string) (*C.char, C.size_t) {
	if s == "" {
		return first([]byte{}), 0
	}
	return chars(s)
}

// millis rounds a positive duration up, so that it does not become "unset". Any negative duration is -1.
func millis(d time.Duration) C.int64_t {
	if d > 0 {
		return C.int64_t((d-1)/time.Millisecond + 1)
	}
	return C.int64_t(max(d, -1))
}

func flagIf(on bool, bit C.uint32_t) C.uint32_t {
	if on {
		return bit
	}
	return 0
}

func orZero[T any](opts *T) (value T) {
	if opts != nil {
		value = *opts
	}
	return value
}

// invalidArgument is the error for a value that cannot be passed to the library.
func invalidArgument(msg string) error {
	e := statusError(C.KLOG_ERR_INVALID_ARGUMENT).(*Error)
	e.Msg = msg
	return e
}
