//go:build cgo

package klog

import (
	"context"
	"errors"
	"sync"
	"time"
)

// After a conflict, the library lets transactions take turns with the key. It keeps at most 256 of them waiting, each on a
// thread, and further ones read out of turn and conflict again. So goroutines first wait here, in a line for the key, and
// only those that have one of its places call the library. A place is only advice: the commit alone decides.
const (
	// linePlaces is enough for commits to share a sync, and leaves room in the library's line for other processes.
	linePlaces = 32
	// placeTimeout is how long a transaction keeps its place after its read, so that one that hangs holds up no other.
	placeTimeout = time.Second
	// maxHeldPlaces bounds the timers of a transaction with many keys, and the time that each of its reads holds the lock.
	maxHeldPlaces = 256
)

// topicKey is a key of a topic.
type topicKey struct{ topic, key string }

// keyLines has the lines of a store's contended keys.
type keyLines struct {
	mu    sync.Mutex
	byKey map[topicKey]*keyLine
}

// keyLine has as members the running Updates that have had a conflict over its key, or have read it since. It ends with the
// last member, when only readers use it, or when a read fails.
type keyLine struct {
	key     topicKey
	members int // guarded by keyLines.mu
	// readers counts the members that have only read the key, since the last that has written it. keyLines.mu guards it.
	readers int
	places  chan struct{}
	// ended is closed after failure is set. Waiting members then return the failure, or read at once if it is nil.
	ended   chan struct{}
	failure error
}

// turns is the part of one Update in the lines.
type turns struct {
	lines  *keyLines
	joined map[*keyLine]struct{}
	// The keys that this run has read, and whether it has then written them.
	isWritten map[topicKey]bool
	// The lines in which this run has taken a place.
	held []heldPlace
}

type heldPlace struct {
	line    *keyLine
	timeout *time.Timer
}

// read calls get, which reads a key, when the transaction has a place for it.
func (t *turns) read(ctx context.Context, key topicKey, get func() error) error {
	line := t.lineToAwait(key)
	if line == nil {
		return get()
	}
	select {
	case line.places <- struct{}{}:
	case <-line.ended:
		if line.failure != nil {
			return line.failure
		}
		return get()
	case <-ctx.Done():
		return cancelled(ctx)
	}
	err := get()
	t.held = append(t.held, heldPlace{line, time.AfterFunc(placeTimeout, func() { <-line.places })})
	// A cancellation concerns only this caller, even if its cause is an error of klog.
	if err != nil && !errors.Is(err, ErrCancelled) {
		t.lines.noteFailedRead(line, err)
	}
	return err
}

// lineToAwait notes a read, and returns nil if that need not wait.
func (t *turns) lineToAwait(key topicKey) *keyLine {
	// A bubble's clock would not end the place of a transaction that sleeps, and the others would stop that clock.
	if _, isKnown := t.isWritten[key]; isKnown || isInBubble() {
		return nil
	}
	if t.isWritten == nil {
		t.isWritten = map[topicKey]bool{}
	}
	t.isWritten[key] = false
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	line := t.lines.byKey[key]
	if line == nil || len(t.held) >= maxHeldPlaces {
		return nil
	}
	for _, place := range t.held {
		// Others wait for this transaction, so it must not wait for them with another key.
		if place.line.members > linePlaces {
			return nil
		}
	}
	t.join(line)
	return line
}

// join requires the lock.
func (t *turns) join(line *keyLine) {
	if t.joined == nil {
		t.joined = map[*keyLine]struct{}{}
	}
	if _, isMember := t.joined[line]; !isMember {
		t.joined[line] = struct{}{}
		line.members++
	}
}

func (t *turns) noteWrites(topic string, records []Record) {
	if len(t.isWritten) == 0 {
		return
	}
	for _, record := range records {
		key := topicKey{topic, string(record.Key)}
		if _, isRead := t.isWritten[key]; isRead {
			t.isWritten[key] = true
		}
	}
}

// noteConflict prepares the next run. It starts a line for each key that this run has read and written. As in the
// library, readers start none, because they do not conflict with each other.
func (t *turns) noteConflict() {
	t.givePlacesBack()
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	if t.lines.byKey == nil {
		t.lines.byKey = map[topicKey]*keyLine{}
	}
	for key, isWritten := range t.isWritten {
		if !isWritten {
			continue
		}
		if t.lines.byKey[key] == nil {
			t.lines.byKey[key] = &keyLine{key: key, places: make(chan struct{}, linePlaces), ended: make(chan struct{})}
		}
		t.join(t.lines.byKey[key])
	}
	clear(t.isWritten)
}

func (t *turns) givePlacesBack() {
	for _, place := range t.held {
		if place.timeout.Stop() {
			<-place.line.places
		}
	}
	t.held = nil
}

// leave must follow the last run.
func (t *turns) leave() {
	if len(t.joined) == 0 {
		return
	}
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	for _, place := range t.held {
		// Readers that overlap would keep the line for ever, and with it the limit on their number.
		if line := place.line; t.isWritten[line.key] {
			line.readers = 0
		} else if line.readers++; line.readers >= linePlaces {
			t.lines.end(line, nil)
		}
	}
	t.givePlacesBack()
	for line := range t.joined {
		if line.members--; line.members == 0 {
			t.lines.end(line, nil)
		}
	}
}

// noteFailedRead ends a line. Otherwise, during an outage, each group of linePlaces members would wait for its failure after
// the previous one. Only a hanging owner fails the waiting members too, because other errors may not apply to them.
func (l *keyLines) noteFailedRead(line *keyLine, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !errors.Is(err, ErrTimedOut) {
		err = nil
	}
	l.end(line, err)
}

// end requires the lock.
func (l *keyLines) end(line *keyLine, failure error) {
	if l.byKey[line.key] == line {
		line.failure = failure
		close(line.ended)
		delete(l.byKey, line.key)
	}
}
