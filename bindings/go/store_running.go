package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// checkInterval is how often the jobs that have run for this long are checked.
const checkInterval = 500 * time.Millisecond

// overdueCheckInterval is how often those are checked that have run for their time limit.
const overdueCheckInterval = 50 * time.Millisecond

// hungAfter is how long after the end of its context a handler counts as hung.
const hungAfter = time.Second

// runningJob is a job while its handler runs. It is revoked if an operator retries or discards it meanwhile.
type runningJob struct {
	crew *crew
	// Copies, because the handler may change its Message.
	delivery C.klog_delivery
	offset   int64
	// The handler's context.
	revocable revocable
	// limit is the parent of that context. It and release are nil without a time limit.
	limit   *timeLimit
	release func()
	// ended is nil until the job is watched, which a quick handler never is.
	ended chan struct{}
	// isSettled is set by the worker when the handler has returned, or by the watcher when it replaces the worker.
	isSettled atomic.Bool
	// ownChanges counts the handler's running changes of jobs, and those that have revoked this one.
	ownChanges atomic.Int32
}

func newRunningJob(base context.Context, c *crew, job *Message) *runningJob {
	r := &runningJob{crew: c, delivery: job.delivery, offset: job.Offset}
	r.revocable.parent, r.revocable.job = base, r
	if c.timeLimit > 0 {
		r.limit = newTimeLimit(base, c.timeLimit)
		r.revocable.parent = r.limit
		// After the stop, the time limit must make no dead letter. The job's answer reports a lasting error.
		unwatch := context.AfterFunc(c.ctx, func() { _ = r.job().spareAttempt() })
		r.release = func() {
			unwatch()
			r.revocable.end(nil)
		}
	}
	return r
}

// job returns the job. Its Record has only the offset.
func (r *runningJob) job() *Message {
	job := newMessage(r.crew.jobs.topic.store, r.delivery)
	job.Offset, job.answers = r.offset, r.crew.jobs.answers
	return job
}

// watch replaces the worker if the handler hangs. It returns when the handler has.
func (r *runningJob) watch() {
	if r.awaitHang() && !r.isSettled.Swap(true) {
		r.crew.replace(r, errors.Is(context.Cause(&r.revocable), errRevoked))
	}
}

// end returns false if the worker was replaced. The job must no longer be with its watcher.
func (r *runningJob) end() bool {
	if r.ended != nil {
		close(r.ended)
	}
	if r.release != nil {
		r.release()
	}
	return !r.isSettled.Swap(true)
}

// check ends the handler's context if the job is revoked, or if its time limit has passed. It returns when to check again.
func (r *runningJob) check() time.Duration {
	left := checkInterval
	if r.limit != nil {
		left = min(left, time.Until(r.limit.deadline))
	}
	if left <= 0 {
		// The stop must not wait for an owner that hangs, and the owner knows nothing of a bubble's clock.
		if r.crew.isStopping() || isInBubble() || r.job().hasEnded(checkInterval) {
			r.limit.expire()
		}
		return overdueCheckInterval
	}
	// After an error the next check asks again.
	if is, _ := r.job().isRevoked(checkInterval); is && r.ownChanges.Load() == 0 {
		r.revocable.end(errRevoked)
	}
	return left
}

// awaitHang returns whether the handler hangs after its context has ended.
func (r *runningJob) awaitHang() bool {
	for r.revocable.Err() == nil {
		select {
		case <-r.ended:
			return false
		case <-r.revocable.Done():
		case <-time.After(r.check()):
		}
	}
	select {
	case <-r.ended:
		return false
	case <-time.After(hungAfter):
		return true
	}
}

// spareOwnJob must precede a retry or a discard, and its result must follow that. A handler that revokes its own job with
// its own context continues.
func spareOwnJob(ctx context.Context) (done func()) {
	r, isInHandler := ctx.Value(runningContext{}).(*runningJob)
	if !isInHandler {
		return func() {}
	}
	r.ownChanges.Add(1)
	return func() {
		if is, err := r.job().isRevoked(checkInterval); !is && err == nil {
			r.ownChanges.Add(-1)
		}
	}
}
