//go:build cgo

package klog

import (
	"context"
	"time"
)

// timeLimit is the context of a job with a time limit. Unlike a context.WithDeadline, it ends only when expire is called,
// because the store's owner decides that the limit has passed.
type timeLimit struct {
	// This has the values, and never ends.
	context.Context
	length   time.Duration
	deadline time.Time
	expired  context.Context
	expire   context.CancelFunc
}

func newTimeLimit(values context.Context, limit time.Duration) *timeLimit {
	l := &timeLimit{Context: values, length: limit, deadline: time.Now().Add(limit)}
	l.expired, l.expire = context.WithCancel(context.Background())
	return l
}

// Deadline moves if the job outlasts it. Packages such as net would otherwise fail the handler's next call at once.
func (l *timeLimit) Deadline() (time.Time, bool) {
	if now := time.Now(); now.After(l.deadline) && l.expired.Err() == nil {
		return now.Add(l.length), true
	}
	return l.deadline, true
}

func (l *timeLimit) Done() <-chan struct{} { return l.expired.Done() }

func (l *timeLimit) Err() error {
	if l.expired.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

// AfterFunc spares each child context a goroutine.
func (l *timeLimit) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(l.expired, f) }

// String keeps fmt from reading the fields.
func (l *timeLimit) String() string { return "klog.timeLimit(" + l.deadline.String() + ")" }

// isTimeLimit returns whether deadline, which is that of ctx, is no earlier than the time limit of its job.
func isTimeLimit(ctx context.Context, deadline time.Time) bool {
	r, isInHandler := ctx.Value(runningContext{}).(*runningJob)
	return isInHandler && r.limit != nil && !deadline.Before(r.limit.deadline)
}
