package klog

import "sync"

// What tests of this package reach.
var (
	EmptyCall     = emptyCall
	LibraryScan   = libraryScan
	LibraryAppend = libraryAppend
	WarningAttrs  = warningAttrs
	Malformed     = malformed
	StatusError   = statusError
)

// Waiting is how many goroutines wait for logs of the manager.
func Waiting(l *Log) (n int) {
	w := &l.manager.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, on := range w.byID {
		n += on.waiting
	}
	return n
}

// Armed is how many entries the manager's waiter has.
func Armed(l *Log) int {
	w := &l.manager.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.byID)
}

// SystemSendfile points to the system call that WriteTo uses.
var SystemSendfile = &systemSendfile

// Sent is how many bytes went by sendfile.
func Sent() uint64 { return sentByKernel.Load() }

// SetLapse lets entries lapse after so many milliseconds, until the function that it gives is called.
func SetLapse(ms int) (restore func()) {
	before := lapseMS
	lapseMS = int64(ms)
	return func() { lapseMS = before }
}

// Lapses is how many entries of the manager's waiter came back unanswered.
func Lapses(l *Log) uint64 {
	w := &l.manager.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lapses
}

// AfterAppend is the error of an append whose shared flush has failed.
var AfterAppend = afterAppend

// HoldFlushes makes all synced calls of a log share a flush, which does not start before release.
func HoldFlushes(l *Log) (release func()) {
	l.groupCommit.callers.Add(maxDirectSyncs)
	l.groupCommit.flushing.Lock()
	return l.groupCommit.flushing.Unlock
}

// SyncingCallers is how many flushes and synced appends of a log are running, after HoldFlushes.
func SyncingCallers(l *Log) int { return int(l.groupCommit.callers.Load()) - maxDirectSyncs }

// QueuedAppends is how many appends have joined the next shared write.
func QueuedAppends(l *Log) int {
	l.groupCommit.mu.Lock()
	defer l.groupCommit.mu.Unlock()
	if l.groupCommit.nextWrite == nil {
		return 0
	}
	return l.groupCommit.nextWrite.members
}

// HasRunningAppends reports whether a Close of the log would wait for an append.
func HasRunningAppends(l *Log) bool {
	if !l.closing.TryLock() {
		return true
	}
	l.closing.Unlock()
	return false
}

// IsClosing reports whether a Close of the log or its manager waits for appends.
func IsClosing(l *Log) bool {
	for _, closing := range []*sync.RWMutex{&l.closing, &l.manager.closing} {
		if !closing.TryRLock() {
			return true
		}
		closing.RUnlock()
	}
	return false
}

// SegmentsWith is Log.Segments, but calls afterTooSmall each time that the list has not fit.
func SegmentsWith(l *Log, afterTooSmall func()) ([]Segment, error) {
	return listSegments(func(size int) ([]Segment, int, error) {
		segments, needed, err := l.readSegments(size)
		if needed > size {
			afterTooSmall()
		}
		return segments, needed, err
	})
}
