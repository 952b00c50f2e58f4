//go:build cgo

package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// extraHungMax is how many more handlers than there are workers may hang after their time limit.
const extraHungMax = 16

// workContext is the key under which a handler's context holds that of its Work.
type workContext struct{}

// Handler runs one job. Returning nil acknowledges it. An error or a panic retries it, and after the last attempt makes
// it a dead letter. A handler may also answer itself: with Message.Reject, Message.Postpone or Tx.Ack.
type Handler func(ctx context.Context, job *Message) error

// Work runs handler for each record on a number of goroutines. Other processes may work in the same group. Records with
// one key run one at a time and in order. opts may be nil.
//
// When ctx is done, Work finishes the running jobs and returns nil. The handler's context therefore has the values of
// ctx, but of its calls only the waits for space end with ctx. To abort at a shutdown, a handler can use ctx itself and
// return its error. That costs no attempt, nor does ErrLogFull. Any other failure after ctx is done makes no dead letter.
//
// The handler's context ends at opts.TimeLimit, not counting the time in which the store's owner could not answer. It
// also ends when its job is retried or discarded with any other context. A handler that still runs a second later is hung:
// another worker replaces it, and Work does not wait for it. If 16 more handlers hang after their time limit than there are
// workers, Work fails with ErrTimedOut.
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
	shared := &crew{
		jobs: jobs, group: group, handler: handler, caller: ctx, ctx: work, stop: stop,
		timeLimit: o.TimeLimit, hungMax: int64(workers) + extraHungMax,
	}
	for range workers {
		shared.start()
	}
	shared.workers.Wait()
	return shared.failure
}

var errHandlerExited = errors.New("klog: a handler called runtime.Goexit")

// crew is what the workers of one Work share.
type crew struct {
	jobs    *Subscription
	group   string
	handler Handler
	// ctx ends with the caller's context, and when a worker has ended.
	caller, ctx context.Context
	stop        context.CancelFunc
	timeLimit   time.Duration
	hungMax     int64
	exchanges   exchanges
	hung        atomic.Int64
	// workers omits those that were replaced.
	workers sync.WaitGroup
	failed  sync.Once
	failure error
	// The library logs each failed attempt at a bounded rate. Only the first panic is also logged with its stack.
	hasTraced atomic.Bool
}

func (c *crew) isStopping() bool { return c.caller.Err() != nil || c.ctx.Err() != nil }

// start adds a worker.
func (c *crew) start() {
	c.workers.Add(1)
	go func() {
		// These values apply if the handler calls runtime.Goexit.
		isReplaced, err := false, errHandlerExited
		defer func() {
			if !isReplaced {
				c.end(err)
			}
		}()
		err = c.work(&isReplaced)
	}()
}

// end counts a worker as ended, and stops the others.
func (c *crew) end(err error) {
	if err != nil {
		c.failed.Do(func() { c.failure = err })
	}
	c.stop()
	c.workers.Done()
}

// work is one worker.
func (c *crew) work(isReplaced *bool) error {
	base := context.WithValue(context.WithoutCancel(c.ctx), workContext{}, c.ctx)
	own, watcher := newExchanger(), newWatcher(c.timeLimit)
	defer watcher.pause()
	var job *Message
	var err error
	for err == nil && !*isReplaced {
		if job == nil {
			watcher.pause()
			if job, err = c.jobs.Receive(c.ctx); err == io.EOF {
				return nil
			} else if err != nil {
				return unlessCancelled(err)
			}
		}
		job.crew = c
		own.done = job.delivery
		running := newRunningJob(base, c, job)
		watcher.begin(running)
		c.run(&running.revocable, job, func(result error) {
			watcher.end()
			if *isReplaced = !running.end(); !*isReplaced {
				job, err = c.answer(own, job, result)
			}
		})
	}
	return err
}

// replace starts another worker for one whose handler hangs, and returns when that handler has.
func (c *crew) replace(running *runningJob, isRevoked bool) {
	var hung int64
	// Time limits can pass without end, but each revoked job has cost an operator a call.
	if !isRevoked {
		hung = c.hung.Add(1)
		defer c.hung.Add(-1)
	}
	if job := running.job(); hung < c.hungMax {
		c.start()
		c.workers.Done()
	} else {
		failed := statusError(C.KLOG_ERR_TIMED_OUT).(*Error)
		failed.Partition, failed.Offset = job.Partition, job.Offset
		failed.Msg = fmt.Sprintf("the work ends, because %d handlers have not returned after their time limit; the last runs the job at offset %d of %s-%d",
			hung, job.Offset, c.jobs.topic.name, job.Partition)
		c.end(failed)
	}
	<-running.ended
}

// run passes the handler's result to done, even if the handler ends the goroutine.
func (c *crew) run(ctx context.Context, job *Message, done func(error)) {
	result := errHandlerExited
	defer func() { done(result) }()
	result = c.recovering(ctx, job)
}

func (c *crew) recovering(ctx context.Context, job *Message) (err error) {
	returned := false
	defer func() {
		// With GODEBUG=panicnil=1, the value of a panic can be nil.
		if value := recover(); !returned {
			err = fmt.Errorf("panic: %v", value)
			if !c.hasTraced.Swap(true) {
				c.logPanic(job, value)
			}
		}
	}()
	if err = c.handler(ctx, job); err != nil {
		// The methods of an error that holds a nil pointer may panic, which finish would not recover.
		_, _ = err.Error(), errors.Is(err, ErrLogFull)
	}
	returned = true
	return err
}

// logPanic must run on the stack of the panic.
func (c *crew) logPanic(job *Message, value any) {
	topic := c.jobs.topic
	about := jobAttrs(topic.name, c.group, int(job.Partition), job.Offset, job.Attempt)
	slog.Error("klog: a handler panicked", "panic", value, "stack", string(debug.Stack()), storeAttrs(topic.store.dir, about))
}

// answer finishes a job. It returns the worker's next job if that came with the answer, and an error if the worker must end.
func (c *crew) answer(own *exchanger, job *Message, result error) (next *Message, err error) {
	if c.caller.Err() != nil {
		// The handler can see a cancellation before it has reached c.ctx.
		<-c.ctx.Done()
	}
	if result == nil && c.ctx.Err() == nil {
		next, err = c.exchanges.join(c.jobs, own)
	} else {
		err = job.finish(c.ctx, result)
	}
	if err != nil && !errors.Is(err, ErrNotHeld) {
		return nil, err
	}
	if result == errHandlerExited { //nolint:errorlint // A handler may return it wrapped, from a Work of its own.
		return nil, result
	}
	return next, nil
}

// finish answers a job with its handler's result.
func (m *Message) finish(work context.Context, result error) error {
	switch {
	case result == nil:
		return m.Ack()
	case work.Err() != nil && (errors.Is(result, work.Err()) || errors.Is(result, context.Cause(work))):
		return m.Postpone(0)
	case errors.Is(result, ErrLogFull) || errors.Is(result, ErrNoSpace):
		return m.awaitSpace(result.Error())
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
