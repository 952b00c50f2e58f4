//go:build cgo

package klog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

var errRevoked = errors.New("klog: the job was retried or discarded while it ran")

// runningContext is the key under which a handler's context holds its runningJob.
type runningContext struct{}

// revocable is the context of a job. It stands for a context.WithCancelCause of its parent, which it creates at the first
// use, so that a handler which ignores its context does not pay for one.
type revocable struct {
	parent  context.Context
	job     *runningJob
	created sync.Once
	inner   context.Context
	cancel  context.CancelCauseFunc
}

func (r *revocable) get() context.Context {
	r.created.Do(func() { r.inner, r.cancel = context.WithCancelCause(r.parent) })
	return r.inner
}

func (r *revocable) end(cause error) {
	r.get()
	r.cancel(cause)
}

func (r *revocable) Deadline() (time.Time, bool) { return r.parent.Deadline() }
func (r *revocable) Done() <-chan struct{}       { return r.get().Done() }
func (r *revocable) Err() error                  { return r.get().Err() }

// String keeps fmt from reading the fields, which other goroutines may be writing.
func (r *revocable) String() string { return fmt.Sprint(r.get()) }

// Value must ask the inner context, because context.Cause and child contexts find that through Value.
func (r *revocable) Value(key any) any {
	switch key.(type) {
	case runningContext:
		return r.job
	case deliveryContext:
		return &r.job.delivery
	}
	return r.get().Value(key)
}
