package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"unsafe"
)

// Drain is for tests. It runs the jobs that are due on the calling goroutine, including those that they send to this
// topic, and returns their number. It waits for no retry and no send for later.
//
// The handler's first error has the same effect on its job as in Work. Drain returns that error, and the number of jobs
// before it. A panic or t.Fatal also costs an attempt, and then continues in the caller.
//
// The handler's context is a child of ctx. opts may be nil, and its TimeLimit is ignored.
func (t *Topic) Drain(ctx context.Context, group string, handler Handler, opts *SubscribeOptions) (int64, error) {
	if handler == nil {
		return 0, invalidArgument("Drain needs a handler")
	}
	o := orZero(opts)
	// With StopAtEnd, subscribing makes the scheduled sends that are due. The handlers of a round may add more.
	o.Work, o.StopAtEnd = true, true
	o.TimeLimit = 0
	var total int64
	for {
		count, err := t.drainRound(ctx, group, handler, &o)
		total += count
		if count == 0 || err != nil {
			return total, err
		}
	}
}

func (t *Topic) drainRound(ctx context.Context, group string, handler Handler, opts *SubscribeOptions) (int64, error) {
	jobs, err := t.Subscribe(ctx, group, opts)
	if err != nil {
		return 0, err
	}
	defer jobs.Close()
	for count := int64(0); ; count++ {
		job, err := jobs.nextDue(ctx)
		if job == nil || err != nil {
			return count, err
		}
		if err := runInCaller(ctx, handler, job); err != nil {
			return count, err
		}
	}
}

// nextDue returns nil if no job can start at once.
func (s *Subscription) nextDue(ctx context.Context) (*Message, error) {
	r := messageReaders.Get().(*messageReader)
	defer messageReaders.Put(r)
	err := callStore(ctx, r.fitting(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		call.timeout_ms = 0
		return C.klog_subscription_receive_packed(s.c, call, &r.delivery, 1, unsafe.Pointer(&r.buf[0]), C.size_t(len(r.buf)), err)
	}))
	if errors.Is(err, statusEnd) || errors.Is(err, ErrTimedOut) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return r.message(s.topic.store)
}

// runInCaller runs and answers a job. A failure of the handler takes precedence over one of the answer.
func runInCaller(ctx context.Context, handler Handler, job *Message) error {
	returned := false
	defer func() {
		if returned {
			return
		}
		if value := recover(); value != nil {
			_ = job.Retry(fmt.Sprintf("panic: %v", value))
			panic(value)
		}
		_ = job.Retry(errHandlerExited.Error())
	}()
	result := handler(job.Handling(ctx), job)
	returned = true
	if err := job.finish(ctx, result); result == nil && !errors.Is(err, ErrNotHeld) {
		return err
	}
	return result
}
