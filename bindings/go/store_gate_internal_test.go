package klog

import (
	"context"
	"errors"
	"testing"
)

// waitingContext reports that a call has begun to wait with it.
type waitingContext struct {
	context.Context
	isWaiting chan struct{}
}

func (c waitingContext) Done() <-chan struct{} {
	close(c.isWaiting)
	return nil
}

func TestOnlyAHangingOwnerFailsTheCallsThatWaitAtAGate(t *testing.T) {
	group, cancel := context.WithCancelCause(t.Context())
	cancel(ErrTimedOut)
	for failure, expected := range map[error]error{ErrTimedOut: ErrTimedOut, ErrDirOffline: nil, cancelled(group): nil} {
		g := gate{slots: make(chan struct{}, 1)}
		succeed := func() error { return nil }
		waiting, ended := waitingContext{t.Context(), make(chan struct{})}, make(chan error)
		_ = g.pass(t.Context(), func() error {
			if err := g.pass(group, succeed); !errors.Is(err, context.Canceled) {
				t.Error("a cancelled wait:", err)
			}
			go func() { ended <- g.pass(waiting, succeed) }()
			<-waiting.isWaiting
			return failure
		})
		if err := <-ended; !errors.Is(err, expected) {
			t.Error("after", failure, "a waiting call:", err)
		}
		if err := g.pass(t.Context(), succeed); err != nil {
			t.Error("after", failure, "a later call:", err)
		}
	}
}

func TestAnUnansweredChangeFailsTheWaitingOnesUnlessItWasCancelled(t *testing.T) {
	for isCancelled, expected := range map[bool]error{false: ErrTimedOut, true: nil} {
		g := gate{slots: make(chan struct{}, 1)}
		running, cancel := context.WithCancel(t.Context())
		waiting, ended := waitingContext{t.Context(), make(chan struct{})}, make(chan error)
		unanswered := g.passChange(running, func() error {
			go func() { ended <- g.passChange(waiting, func() error { return nil }) }()
			<-waiting.isWaiting
			if isCancelled {
				cancel()
			}
			return ErrOutcomeUnknown
		})
		cancel()
		if err := <-ended; !errors.Is(err, expected) || !errors.Is(unanswered, ErrOutcomeUnknown) {
			t.Error("cancelled:", isCancelled, "the running call:", unanswered, "the waiting call:", err)
		}
	}
}
