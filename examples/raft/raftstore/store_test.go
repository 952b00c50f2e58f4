package raftstore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	klog "klog/bindings/go"
)

func TestATruncationKeepsTheEarlierEntriesOfAnAppend(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.StoreLogs(newEntries(1, 10, 1, 100)))
	check(t, f.DeleteRange(6, 10))
	f.crash()
	f.expectRange(1, 5)
}

func TestARefusedCallChangesNothing(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.StoreLogs(newEntries(1, 10, 1, 100)))
	for name, err := range map[string]error{
		"overwrite":       f.StoreLogs(newEntries(10, 11, 2, 100)),
		"inner gap":       f.StoreLogs([]*raft.Log{{Index: 11}, {Index: 13}}),
		"huge index":      f.StoreLog(&raft.Log{Index: 1 << 63}),
		"huge entry":      f.StoreLogs([]*raft.Log{{Index: 11}, {Index: 12, Data: make([]byte, MinSegmentBytes)}}),
		"huge value":      f.Set([]byte("vote"), make([]byte, MinSegmentBytes)),
		"inner deletions": f.DeleteRange(4, 6),
	} {
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	for range 2 {
		f.expectRange(1, 10)
		if _, err := f.GetUint64([]byte("vote")); err == nil || err.Error() != "not found" {
			t.Errorf("a missing key returned %v", err)
		}
		f.crash()
	}
}

func TestAnEntryMayExceedKafkasMessageLimit(t *testing.T) {
	const size = 5 << 20
	f := newFixture(t, 8<<20)
	check(t, f.StoreLogs(newEntries(1, 3, 1, size)))
	f.crash()
	f.expectRange(1, 3)
	var entry raft.Log
	check(t, f.GetLog(2, &entry))
	if !bytes.Equal(entry.Data, dataOf(2, 1, size)) {
		t.Error("the entry differs")
	}
}

func TestAllThatRaftCanReadIsSynced(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	expectSynced := func(log *klog.Log) {
		t.Helper()
		info, err := log.Info()
		check(t, err)
		if info.RecoveryPoint != info.LogEndOffset {
			t.Errorf("%v is synced up to %d, and ends at %d", log.ID(), info.RecoveryPoint, info.LogEndOffset)
		}
	}
	check(t, f.SetUint64([]byte("term"), 1))
	expectSynced(f.StableStore.log)
	check(t, f.StoreLogs(newEntries(1, 10, 1, 100)))
	expectSynced(f.LogStore.log)

	// A kill between a write and its sync.
	_, err := f.LogStore.log.AppendOne(nil, appendEntry(nil, new(raft.Log)), time.Time{})
	check(t, err)
	f.crash()
	f.expectRange(1, 11)
	expectSynced(f.LogStore.log)
}

func TestObsoleteSegmentsAreRemoved(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.SetUint64([]byte("term"), 7))
	for _, entry := range newEntries(1, 50, 1, 100_000) {
		check(t, f.StoreLog(entry))
		check(t, f.Set([]byte("vote"), entry.Data))
	}
	check(t, f.DeleteRange(1, 49))
	for _, topic := range []string{"entries", "stable"} {
		if segments := f.segments(topic); len(segments) != 1 {
			t.Errorf("expected one segment: %v", segments)
		}
	}
	f.crash()
	if term, err := f.GetUint64([]byte("term")); term != 7 {
		t.Errorf("the term is %d (%v), expected 7", term, err)
	}
}

func TestRetentionDeletesNothingAfterTenYears(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.SetUint64([]byte("term"), 7))
	check(t, f.StoreLogs(newEntries(1, 30, 1, 100_000)))
	check(t, f.Close())
	later, err := klog.Open(context.Background(), []string{f.dir}, &klog.Options{Clock: time.Now().AddDate(10, 0, 0)})
	check(t, err)
	defer later.Close()
	if deleted, err := later.Retain(nil); err != nil || deleted.Segments != 0 {
		t.Errorf("retention deleted %d segments (%v)", deleted.Segments, err)
	}
}

func TestATornLastEntryIsDropped(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.StoreLogs(newEntries(1, 10, 1, 100)))
	info, err := f.LogStore.log.Info()
	check(t, err)
	check(t, f.manager.Abandon())
	// The write ends early, in the zeros that klog keeps ahead of synced appends.
	segment := f.segments("entries")[0]
	check(t, os.Truncate(segment, int64(info.Bytes)-50))
	check(t, os.Truncate(segment, 8192))
	f.open()
	f.expectRange(1, 9)
}

func TestCorruptionIsAnError(t *testing.T) {
	f := newFixture(t, MinSegmentBytes)
	check(t, f.StoreLogs(newEntries(1, 10, 1, 100)))
	f.corrupt("entries", dataOf(5, 1, 100))
	for index := uint64(1); index <= 10; index++ {
		if err := f.GetLog(index, new(raft.Log)); index != 5 {
			check(t, err)
		} else if !errors.Is(err, klog.ErrCorruptMessage) {
			t.Errorf("GetLog returned %v", err)
		}
	}
	check(t, f.manager.Abandon())
	if _, err := Open(f.dir, MinSegmentBytes); !errors.Is(err, klog.ErrCorruptMessage) {
		t.Errorf("Open returned %v", err)
	}
}

// Term N commits the entries 10N to 10N+9, and leaves ten more for the next term to replace.
func TestReadsBesideDeletions(t *testing.T) {
	const size = 2000
	f := newFixture(t, MinSegmentBytes)
	var committed atomic.Uint64
	read := func(index uint64) {
		var entry raft.Log
		isCommitted := index <= committed.Load()
		err := f.GetLog(index, &entry)
		first, _ := f.FirstIndex()
		switch {
		case err == raft.ErrLogNotFound && (!isCommitted || index < max(first, 10)):
		case err != nil:
			t.Errorf("entry %d: %v", index, err)
		case !bytes.Equal(entry.Data, dataOf(index, entry.Term, size)) || isCommitted && entry.Term != index/10:
			t.Errorf("entry %d of term %d is wrong", index, entry.Term)
		}
	}
	var readers sync.WaitGroup
	var isDone atomic.Bool
	defer readers.Wait()
	defer isDone.Store(true)
	for range 2 {
		readers.Add(1)
		go func() {
			defer readers.Done()
			for !isDone.Load() && !t.Failed() {
				first, _ := f.FirstIndex()
				for i := range uint64(40) {
					read(first + i)
				}
			}
		}()
	}
	for term := uint64(1); term <= 60; term++ {
		check(t, f.StoreLogs(newEntries(10*term, 10*term+19, term, size)))
		committed.Store(10*term + 9)
		check(t, f.DeleteRange(0, 10*term-5))
		check(t, f.DeleteRange(10*term+10, 10*term+19))
	}
}
