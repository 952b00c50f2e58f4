//go:build cgo

package klog

import (
	"context"
	"errors"
	"sync"
	"time"
)

// After a conflict, the library lets transactions take turns with the key. Each waits there on a thread, and beyond 256
// they read out of turn and conflict again. So goroutines first wait here, in a line for the key, until they have a place.
// A place is only advice: the commit alone decides.
//
// Each line has one place of its own, so that no key holds up another. All lines share the further places, so that the
// threads do not grow with the number of keys. A transaction has at most one place, and none while it waits for one.
const (
	// sharedPlaces lets readers of a key overlap, and leaves room in the library's line for other processes.
	sharedPlaces = 32
	// maxOtherWaits bounds the reads that may wait for a turn without a shared place, as when another process contends for
	// the key. Further ones read out of turn. They must not wait for a slot, because they may have the turn that those
	// reads wait for.
	maxOtherWaits = 16
	// placeTimeout is how long a transaction keeps its place after its read, so that one that hangs holds up no other.
	placeTimeout = time.Second
)

// topicKey is a key of a topic.
type topicKey struct{ topic, key string }

// keyLines has the lines of a store's contended keys.
type keyLines struct {
	shared, otherWaits chan struct{}

	mu    sync.Mutex
	byKey map[topicKey]*keyLine
}

// newKeyLines must run outside any bubble.
func newKeyLines() *keyLines {
	return &keyLines{shared: make(chan struct{}, sharedPlaces), otherWaits: make(chan struct{}, maxOtherWaits), byKey: map[topicKey]*keyLine{}}
}

// keyLine has as members the running Updates that have had a conflict over its key, or have read it since. It ends with the
// last member, when only readers use it, or when a read fails.
type keyLine struct {
	key     topicKey
	members int // guarded by keyLines.mu
	// readers counts the members that have only read the key, since the last that has written it. keyLines.mu guards it.
	readers int
	own     chan struct{}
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
	// held is nil unless this run has taken a place.
	held *heldPlace
}

type heldPlace struct {
	line *keyLine
	// from is keyLine.own or keyLines.shared.
	from    chan struct{}
	timeout *time.Timer
}

// read calls get, which reads a key, and tells it whether it may wait for the key's turn in the library.
func (t *turns) read(ctx context.Context, key topicKey, get func(mayWait bool) error) error {
	line := t.lineToAwait(key)
	if line == nil {
		return t.lines.read(nil, get)
	}
	t.givePlaceBack()
	place, err := t.lines.awaitPlace(ctx, line)
	if err != nil {
		return err
	}
	err = t.lines.read(place, get)
	if place != nil {
		t.held = &heldPlace{line, place, time.AfterFunc(placeTimeout, func() { <-place })}
	}
	if err != nil && !errors.Is(err, ErrCancelled) {
		t.lines.noteFailedRead(line, err)
	}
	return err
}

// awaitPlace returns the semaphore from which it has taken a place, or nil if the line has ended.
func (l *keyLines) awaitPlace(ctx context.Context, line *keyLine) (chan struct{}, error) {
	if tryAcquire(line.own) {
		return line.own, nil
	}
	select {
	case line.own <- struct{}{}:
		return line.own, nil
	case l.shared <- struct{}{}:
		return l.shared, nil
	case <-line.ended:
		return nil, line.failure
	case <-ctx.Done():
		return nil, cancelled(ctx)
	}
}

// read bounds the threads that wait for a turn. place may be nil.
func (l *keyLines) read(place chan struct{}, get func(mayWait bool) error) error {
	if place == l.shared {
		return get(true)
	}
	if !tryAcquire(l.otherWaits) {
		return get(false)
	}
	defer func() { <-l.otherWaits }()
	return get(true)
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
	// A transaction that others wait for must not wait for them with another key.
	if line == nil || t.held != nil && t.held.line.members > sharedPlaces {
		return nil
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
	t.givePlaceBack()
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	for key, isWritten := range t.isWritten {
		if !isWritten {
			continue
		}
		if t.lines.byKey[key] == nil {
			t.lines.byKey[key] = &keyLine{key: key, own: make(chan struct{}, 1), ended: make(chan struct{})}
		}
		t.join(t.lines.byKey[key])
	}
	clear(t.isWritten)
}

func (t *turns) givePlaceBack() {
	if t.held != nil && t.held.timeout.Stop() {
		<-t.held.from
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
	defer t.givePlaceBack()
	for line := range t.joined {
		// Readers that overlap would keep the line for ever, and with it the limit on their number.
		if isWritten, isRead := t.isWritten[line.key]; isWritten {
			line.readers = 0
		} else if isRead && t.held != nil {
			line.readers++
		}
		if line.members--; line.members == 0 || line.readers >= sharedPlaces {
			t.lines.end(line, nil)
		}
	}
}

// noteFailedRead ends a line. Otherwise, during an outage, each group of members would wait for its failure after
// the previous one. Only a hanging owner fails the waiting members too, because other errors may not apply to them.
func (l *keyLines) noteFailedRead(line *keyLine, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !isOwnerHung(err) {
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
