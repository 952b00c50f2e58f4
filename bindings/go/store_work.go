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
	"sync/atomic"
	"time"
)

// fullStoreDelay postpones a job that failed for lack of space.
const fullStoreDelay = 100 * time.Millisecond

// hungAfter is how long after its time limit a handler counts as hung.
const hungAfter = time.Second

// extraHungMax is how many more handlers than there are workers may hang.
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
// ctx, but ends only at opts.TimeLimit; just its waits for space end with ctx. To abort at a shutdown, a handler can use
// ctx itself and return its error. That costs no attempt, nor does ErrLogFull.
//
// A handler that still runs a second after opts.TimeLimit is hung: its worker continues without it, and Work does not
// wait for it. If 16 more handlers hang than there are workers, Work fails with ErrTimedOut.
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
	shared := &crew{jobs: jobs, handler: handler, timeLimit: o.TimeLimit, hungMax: int64(workers) + extraHungMax}
	failures := make([]error, workers)
	var running sync.WaitGroup
	running.Add(workers)
	for i := range workers {
		go func() {
			defer running.Done()
			defer stop()
			failures[i] = errHandlerExited
			failures[i] = shared.work(ctx, work)
		}()
	}
	running.Wait()
	return cmp.Or(failures...)
}

var errHandlerExited = errors.New("klog: a handler called runtime.Goexit")

// crew is what the workers of one Work share.
type crew struct {
	jobs      *Subscription
	handler   Handler
	timeLimit time.Duration
	hungMax   int64
	hung      atomic.Int64
	// The library logs each failed attempt at a bounded rate. Only the first panic is also logged with its stack.
	hasTraced atomic.Bool
}

// work is one worker. ctx ends with the caller's context, and when another worker has ended.
func (c *crew) work(caller, ctx context.Context) error {
	jobCtx := context.WithValue(context.WithoutCancel(ctx), workContext{}, ctx)
	for job, err := range c.jobs.All(ctx) {
		if err != nil {
			return unlessCancelled(err)
		}
		if c.timeLimit > 0 {
			err = c.runLimited(caller, ctx, jobCtx, job)
		} else {
			c.run(jobCtx, job, func(result error) { err = answer(caller, ctx, job, result) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runLimited runs the handler on another goroutine, so that the worker can leave it.
func (c *crew) runLimited(caller, ctx, jobCtx context.Context, job *Message) error {
	jobCtx, cancel := context.WithTimeout(jobCtx, c.timeLimit)
	defer cancel()
	results := make(chan error, 1)
	go c.run(jobCtx, job, func(result error) { results <- result })
	select {
	case result := <-results:
		return answer(caller, ctx, job, result)
	case <-jobCtx.Done():
	}
	select {
	case result := <-results:
		return answer(caller, ctx, job, result)
	case <-time.After(hungAfter):
	}
	hung := c.hung.Add(1)
	go func() {
		<-results
		c.hung.Add(-1)
	}()
	if hung < c.hungMax {
		return nil
	}
	return &Error{
		Status: ErrTimedOut, Partition: job.Partition, Offset: job.Offset, ResumeOffset: -1, Position: -1, RecordIndex: -1,
		Msg: fmt.Sprintf("the work ends, because %d handlers have not returned after their time limit; the last runs the job at offset %d of %s-%d",
			hung, job.Offset, c.jobs.topic.name, job.Partition),
	}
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
				slog.Error("klog: a handler panicked", "panic", value, "stack", string(debug.Stack()))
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

// answer finishes a job, and returns an error if the worker must end.
func answer(caller, ctx context.Context, job *Message, result error) error {
	if caller.Err() != nil {
		// The handler can see a cancellation before it has reached ctx.
		<-ctx.Done()
	}
	if err := job.finish(ctx, result); err != nil && !errors.Is(err, ErrNotHeld) {
		return err
	}
	if result == errHandlerExited { //nolint:errorlint // A handler may return it wrapped, from a Work of its own.
		return result
	}
	return nil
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
