package klog

import (
	"context"
	"errors"
	"runtime"
	"testing"
)

// LinePlaces and ContendedKeys are for the external tests.
const LinePlaces = linePlaces

func ContendedKeys(s *Store) int {
	s.lines.mu.Lock()
	defer s.lines.mu.Unlock()
	return len(s.lines.byKey)
}

func TestAWaitInAFullLineEndsWithItsContextOrWhenTheOwnerHangs(t *testing.T) {
	var lines keyLines
	key := topicKey{"t", "k"}
	first := turns{lines: &lines, isWritten: map[topicKey]bool{key: true}}
	first.noteConflict()
	line := lines.byKey[key]
	for range linePlaces - 1 {
		line.places <- struct{}{}
	}
	waiting := make(chan error)
	await := func(ctx context.Context) {
		other := turns{lines: &lines}
		err := other.read(ctx, key, func() error { return errors.New("it has read out of turn") })
		other.leave()
		waiting <- err
	}
	_ = first.read(t.Context(), key, func() error {
		done, cancel := context.WithCancel(t.Context())
		cancel()
		go await(done)
		if err := <-waiting; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		go await(t.Context())
		for members := 0; members < 2; runtime.Gosched() {
			lines.mu.Lock()
			members = line.members
			lines.mu.Unlock()
		}
		return ErrTimedOut
	})
	if err := <-waiting; !errors.Is(err, ErrTimedOut) {
		t.Error(err)
	}
	first.leave()
	if len(lines.byKey) != 0 {
		t.Error("the line remains")
	}
}
