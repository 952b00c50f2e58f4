//go:build cgo

package klog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

// fullStoreDelay postpones a job that failed for lack of space.
const fullStoreDelay = 100 * time.Millisecond

// workContext is the key under which a handler's context holds that of its Work.
type workContext struct{}

// Handler runs one job. Returning nil acknowledges it. An error or a panic retries it, and after the last attempt makes
// it a dead letter. A handler may also answer itself: with Message.Reject, Message.Postpone or Tx.Ack.
type Handler func(ctx context.Context, job *Message) error

// Work runs handler for each record on a number of goroutines. Other processes may work in the same group. Records with
// one key run one at a time and in order. opts may be nil.
//
// When ctx is done, Work finishes the running jobs and returns nil. The handler's context therefore has the values of
// ctx, but ends only at opts.TimeLimit; just its waits for space end with ctx. To abort at a shutdown, a handler can use
// ctx itself and return its error. That costs no attempt, nor does ErrLogFull.
func (t *Topic) Work(ctx context.Context, group string, workers int, handler Handler, opts *SubscribeOptions) error {
	if workers < 1 || handler == nil {
		return invalidArgument("Work needs a handler and at least one worker")
	}
	o := orZero(opts)
	o.Work = true
	jobs, err := t.Subscribe(ctx, group, &o)
	if err != nil {
		return unlessCancelled(err)
	}
	defer jobs.Close()
	work, stop := context.WithCancel(ctx)
	defer stop()
	release, err := jobs.stopWith(work)
	if err != nil {
		return err
	}
	defer release()
	failures := make([]error, workers)
	var running sync.WaitGroup
	running.Add(workers)
	for i := range workers {
		go func() {
			defer running.Done()
			defer stop()
			failures[i] = errHandlerExited
			failures[i] = jobs.work(ctx, work, handler, o.TimeLimit)
		}()
	}
	running.Wait()
	return cmp.Or(failures...)
}

var errHandlerExited = errors.New("klog: a handler called runtime.Goexit")

// work is one worker. ctx ends with the caller's context, and when another worker has ended.
func (s *Subscription) work(caller, ctx context.Context, handler Handler, timeLimit time.Duration) error {
	jobCtx := context.WithValue(context.WithoutCancel(ctx), workContext{}, ctx)
	for job, err := range s.All(ctx) {
		if err != nil {
			return unlessCancelled(err)
		}
		result := handler.run(jobCtx, job, timeLimit)
		if caller.Err() != nil {
			// The handler can see a cancellation before it has reached ctx.
			<-ctx.Done()
		}
		if err := job.finish(ctx, result); err != nil && !errors.Is(err, ErrNotHeld) {
			return err
		}
	}
	return nil
}

func (h Handler) run(ctx context.Context, job *Message, timeLimit time.Duration) (err error) {
	if timeLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeLimit)
		defer cancel()
	}
	returned := false
	defer func() {
		// With GODEBUG=panicnil=1, the value of a panic can be nil.
		if value := recover(); !returned {
			err = fmt.Errorf("panic: %v", value)
			slog.Error("klog: a handler panicked", "panic", value, "stack", string(debug.Stack()))
		}
	}()
	if err = h(ctx, job); err != nil {
		// The methods of an error that holds a nil pointer may panic, which finish would not recover.
		_, _ = err.Error(), errors.Is(err, ErrLogFull)
	}
	returned = true
	return err
}

// finish answers a job with its handler's result.
func (m *Message) finish(work context.Context, result error) error {
	switch {
	case result == nil:
		return m.Ack()
	case work.Err() != nil && (errors.Is(result, work.Err()) || errors.Is(result, context.Cause(work))):
		return m.Postpone(0)
	case errors.Is(result, ErrLogFull) || errors.Is(result, ErrNoSpace):
		return m.Postpone(fullStoreDelay)
	default:
		return m.Retry(result.Error())
	}
}

func unlessCancelled(err error) error {
	if errors.Is(err, ErrCancelled) {
		return nil
	}
	return err
}
