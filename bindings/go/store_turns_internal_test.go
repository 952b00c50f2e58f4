package klog

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"testing"
)

// LinePlaces, ContendedKeys and TakenPlaces are for the external tests.
const LinePlaces = 1 + sharedPlaces

func ContendedKeys(s *Store) int {
	s.lines.mu.Lock()
	defer s.lines.mu.Unlock()
	return len(s.lines.byKey)
}

func TakenPlaces(s *Store) (count int) {
	s.lines.mu.Lock()
	defer s.lines.mu.Unlock()
	for _, line := range s.lines.byKey {
		count += len(line.own)
	}
	return count + len(s.lines.shared)
}

func TestAWaitInAFullLineEndsWithItsContextOrWhenTheOwnerHangs(t *testing.T) {
	lines := newKeyLines()
	key := topicKey{"t", "k"}
	first := turns{lines: lines, isWritten: map[topicKey]bool{key: true}}
	first.noteConflict()
	line := lines.byKey[key]
	for range sharedPlaces {
		lines.shared <- struct{}{}
	}
	waiting := make(chan error)
	await := func(ctx context.Context) {
		other := turns{lines: lines}
		err := other.read(ctx, key, func(bool) error { return errors.New("it has read out of turn") })
		other.leave()
		waiting <- err
	}
	_ = first.read(t.Context(), key, func(bool) error {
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

// memberOfNewLines returns an Update that has had a conflict after writing these keys.
func memberOfNewLines(lines *keyLines, keys ...topicKey) *turns {
	member := &turns{lines: lines, isWritten: map[topicKey]bool{}}
	for _, key := range keys {
		member.isWritten[key] = true
	}
	member.noteConflict()
	return member
}

func TestAFailedReadLetsTheOthersInItsLineReadAtOnce(t *testing.T) {
	lines := newKeyLines()
	key := topicKey{"t", "k"}
	first := memberOfNewLines(lines, key)
	defer first.leave()
	line := lines.byKey[key]
	_ = first.read(t.Context(), key, func(bool) error { return ErrDirOffline })
	if lines.byKey[key] != nil || line.failure != nil {
		t.Fatal("the line remains, or has failed with", line.failure)
	}
	<-line.ended
}

func TestACancelledReadFailsNoOtherMemberOfItsLine(t *testing.T) {
	lines := newKeyLines()
	key := topicKey{"t", "k"}
	first := memberOfNewLines(lines, key)
	defer first.leave()
	group, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	_ = first.read(group, key, func(bool) error {
		cancel(ErrTimedOut)
		return cancelled(group)
	})
	if lines.byKey[key] == nil {
		t.Error("the line has ended")
	}
}

func TestATransactionWithManyKeysHoldsOnePlace(t *testing.T) {
	keys := make([]topicKey, 500)
	for i := range keys {
		keys[i].key = strconv.Itoa(i)
	}
	lines := newKeyLines()
	batch := memberOfNewLines(lines, keys...)
	for _, key := range keys {
		_ = batch.read(t.Context(), key, func(bool) error { return nil })
	}
	if held := TakenPlaces(&Store{lines: lines}); held > 1 {
		t.Error(held, "places are held")
	}
	if batch.leave(); len(lines.byKey) != 0 {
		t.Error("lines remain")
	}
}

func TestAKeyIsReadWhileOtherKeysHaveAllSharedPlacesAndWaits(t *testing.T) {
	lines := newKeyLines()
	for tryAcquire(lines.shared) || tryAcquire(lines.otherWaits) {
	}
	contended := topicKey{"t", "contended"}
	member := memberOfNewLines(lines, contended)
	defer member.leave()
	for _, key := range []topicKey{contended, {"t", "other"}} {
		if err := member.read(t.Context(), key, func(mayWait bool) error {
			if mayWait {
				return errors.New("it may wait on one more thread")
			}
			return nil
		}); err != nil {
			t.Error(key, err)
		}
	}
}
