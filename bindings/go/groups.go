package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"runtime"
	"slices"
	"strconv"
)

// Reset says where a group starts if it has no committed offset, or retention has deleted it.
type Reset uint32

const (
	// ResetEarliest starts at FromEarliest.
	ResetEarliest Reset = C.KLOG_RESET_EARLIEST
	// ResetLatest starts at FromLatest.
	ResetLatest Reset = C.KLOG_RESET_LATEST
	// ResetError fails with ErrOffsetOutOfRange.
	ResetError Reset = C.KLOG_RESET_ERROR
)

// Resume opens a cursor at a consumer group's committed offset. Reading commits nothing: call CommitOffset.
// If retention has deleted that offset, Cursor.Skipped tells how many the group has lost.
//
// If compaction has removed a tombstone that the group has not read, this call or a read of the cursor returns
// ErrOffsetOutOfRange once. The group keeps its position, but state that was built from the log may still have the key.
func (l *Log) Resume(group string, reset Reset, opts *ReadOptions) (*Cursor, error) {
	defer runtime.KeepAlive(l)
	at, size := chars(group)
	with := opts.forCursor()
	err := cError()
	var c C.klog_cursor
	if status := C.klog_cursor_resume(l.c, at, size, C.uint32_t(reset), &with, &c, &err); status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	cursor := l.newCursor(c, -1, opts, nil)
	var skipped C.uint64_t
	// It fails only if the log is gone, which the next read reports.
	C.klog_cursor_skipped(c, &skipped, nil)
	cursor.skipped = int64(skipped)
	return cursor, nil
}

// CommitOffset stores the next offset that a group will read: that of the last processed record plus one. Fsync also
// syncs the records below it. An offset beyond the log end returns ErrOffsetOutOfRange.
func (l *Log) CommitOffset(group string, next int64, durability Durability) error {
	defer runtime.KeepAlive(l)
	at, size := chars(group)
	err := cError()
	return l.failed(C.klog_group_commit(l.c, at, size, C.int64_t(next), C.uint32_t(durability), &err), &err)
}

// CommittedOffset returns a group's committed offset, or -1 if it has none.
func (l *Log) CommittedOffset(group string) (int64, error) {
	defer runtime.KeepAlive(l)
	at, size := chars(group)
	offset := C.int64_t(-1)
	err := cError()
	status := C.klog_group_fetch(l.c, at, size, &offset, &err)
	return int64(offset), l.failed(status, &err)
}

// DeleteOffset durably deletes a group's committed offset, if it has one.
func (l *Log) DeleteOffset(group string) error {
	defer runtime.KeepAlive(l)
	at, size := chars(group)
	err := cError()
	return l.failed(C.klog_group_delete(l.c, at, size, &err), &err)
}

// GroupOffset is the position of a group in one partition. Its lag is LogEndOffset - Offset.
type GroupOffset struct {
	Group        string
	Log          LogID
	Offset       int64
	LogEndOffset int64 // -1 if the manager does not have the partition
}

// GroupOffsets lists all committed offsets, sorted by group and partition.
func (m *Manager) GroupOffsets() ([]GroupOffset, error) {
	listed, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_group_list(m.c, buf, size, needed, err)
	})
	rows := lines(listed)
	all := slices.Grow([]GroupOffset(nil), len(rows))
	for _, line := range rows {
		of := fields(line)
		partition, _ := strconv.ParseInt(of[2], 10, 32)
		offset, _ := strconv.ParseInt(of[3], 10, 64)
		end, _ := strconv.ParseInt(of[4], 10, 64)
		// Here "-" is a name, not a missing field.
		all = append(all, GroupOffset{cmp.Or(of[0], "-"), LogID{cmp.Or(of[1], "-"), int32(partition)}, offset, end})
	}
	return all, err
}

// PartitionForKey returns the partition that Kafka's Java producer chooses for a key. A nil key counts as empty.
func PartitionForKey(key []byte, partitions int32) (int32, error) {
	partition := C.int32_t(-1)
	err := cError()
	status := C.klog_go_partition_for_key(first(key), C.size_t(len(key)), C.int32_t(partitions), &partition, &err)
	return int32(partition), newError(status, &err)
}
