package raftstore

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	klog "klog/bindings/go"
)

// LogStore is a raft.LogStore. The offset of a record is the index of its entry.
//
// It is deliberately not a raft.MonotonicLogStore. Raft empties such a store whenever it installs a snapshot, even if the
// node has acknowledged entries beyond that snapshot.
type LogStore struct {
	log *klog.Log

	writing sync.Mutex // Held throughout each change.
	writer  entryWriter

	// Readers see the entries from first up to, but not including, next. An entry enters this range after its sync, and
	// leaves it before its deletion. Changing the range takes both locks.
	reading     sync.RWMutex
	first, next uint64
}

func openLogStore(manager *klog.Manager, segmentBytes int) (*LogStore, error) {
	log, err := openLog(manager, "entries", segmentBytes)
	if err != nil {
		return nil, err
	}
	s := &LogStore{log: log, writer: entryWriter{log: log, maxBytes: segmentBytes}}
	return s, s.loadRange()
}

// FirstIndex returns the index of the first entry, or 0 if there is none.
func (s *LogStore) FirstIndex() (uint64, error) {
	s.reading.RLock()
	defer s.reading.RUnlock()
	if s.isEmpty() {
		return 0, nil
	}
	return s.first, nil
}

// LastIndex returns the index of the last entry, or 0 if there is none.
func (s *LogStore) LastIndex() (uint64, error) {
	s.reading.RLock()
	defer s.reading.RUnlock()
	if s.isEmpty() {
		return 0, nil
	}
	return s.next - 1, nil
}

// GetLog reads an entry and verifies its checksum. It returns raft.ErrLogNotFound if there is no such entry.
func (s *LogStore) GetLog(index uint64, entry *raft.Log) error {
	s.reading.RLock()
	defer s.reading.RUnlock()
	if index < s.first || index >= s.next {
		return raft.ErrLogNotFound // Not wrapped: raft compares it with ==.
	}
	return readEntry(s.log, index, entry)
}

// StoreLog stores one entry, as StoreLogs does.
func (s *LogStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends consecutive entries. It refuses to overwrite an entry.
//
// Entries that follow a gap replace the whole log. Raft leaves a gap only if a snapshot covers all earlier entries.
func (s *LogStore) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	from := entries[0].Index
	for i, entry := range entries {
		if expected := from + uint64(i); entry.Index != expected {
			return fmt.Errorf("cannot store entry %d: expected index %d", entry.Index, expected)
		}
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if from < s.next && !s.isEmpty() {
		return fmt.Errorf("cannot store entry %d: the last index is already %d", from, s.next-1)
	}
	if from != s.next {
		if err := s.restartAt(from); err != nil {
			return err
		}
	}
	if err := s.writer.write(entries); err != nil {
		// Some of the entries may be in the log, and raft will use their indexes again.
		return errors.Join(err, s.truncateTo(from))
	}
	s.setRange(s.first, from+uint64(len(entries)))
	return nil
}

// DeleteRange deletes the entries from one index to another, inclusive. They must be a prefix or a suffix of the log.
func (s *LogStore) DeleteRange(from, to uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	last := s.next - 1
	switch {
	case s.isEmpty() || from > to || to < s.first || from > last:
		return nil
	case from <= s.first && to >= last:
		return s.restartAt(s.first)
	case from <= s.first:
		return s.shrink(to+1, s.next, func() error { return deleteBefore(s.log, int64(to+1)) })
	case to >= last:
		return s.shrink(s.first, from, func() error { return s.truncateTo(from) })
	default:
		return fmt.Errorf("cannot delete entries %d to %d: not a prefix or a suffix of %d to %d", from, to, s.first, last)
	}
}

func (s *LogStore) truncateTo(index uint64) error {
	_, err := s.log.TruncateExactly(int64(index))
	return err
}

func (s *LogStore) restartAt(index uint64) error {
	return s.shrink(index, index, func() error { return s.log.TruncateFully(int64(index), -1) })
}

// shrink limits readers to a range, and then calls remove to delete the other entries.
func (s *LogStore) shrink(first, next uint64, remove func() error) error {
	s.setRange(first, next)
	if err := remove(); err != nil {
		return errors.Join(err, s.loadRange())
	}
	return nil
}

func (s *LogStore) loadRange() error {
	info, err := s.log.Info()
	if err == nil {
		s.setRange(uint64(info.LogStartOffset), uint64(info.LogEndOffset))
	}
	return err
}

func (s *LogStore) setRange(first, next uint64) {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.first, s.next = first, next
}

func (s *LogStore) isEmpty() bool { return s.first == s.next }
