package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"context"
	"io"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"
)

// topicRecordsMax is the most records that one TopicCursor.Next returns.
const topicRecordsMax = 1024

// TopicCursorOptions configure a TopicCursor. The zero value reads the whole topic, and ends.
type TopicCursorOptions struct {
	// Group is the consumer group at whose commits the cursor starts, and for which Commit commits.
	Group string
	// From starts a partition that has no commit at its first record with at least this timestamp. The default is the log
	// start offset.
	From time.Time
	// Latest starts it at its end instead.
	Latest bool
	// Until ends each partition before its first record with at least this timestamp. Following ends at this time.
	Until time.Time
	// Follow waits for new records at the end, instead of returning io.EOF.
	Follow bool
	// Merge returns the record with the lowest timestamp among those that are next in their partitions. It never waits for an
	// idle partition, so a record that arrives late is returned late. By default the partitions take turns.
	Merge bool
	// Isolation limits how far each partition is read.
	Isolation Isolation
	// MemoryBytes bounds the library's buffers for all partitions. The default is 64 MiB.
	MemoryBytes uint64
}

// TopicRecord is a record with its partition.
type TopicRecord struct {
	Record
	Partition int32
}

// TopicCursor reads all partitions of a topic, each in offset order. It finds new partitions within a second, also in a
// read-only manager. It is not safe for concurrent use, except that any goroutine may call Close.
type TopicCursor struct {
	manager *Manager
	c       C.klog_topic_cursor
	// The runtime waits for this descriptor without a thread. It is nil unless the cursor follows.
	ready   *os.File
	cleanup runtime.Cleanup
	closed  atomic.Bool

	buf        []byte
	packed     decoder
	partitions [topicRecordsMax]int32
	records    []TopicRecord
}

func (o TopicCursorOptions) c(pinner *runtime.Pinner) (C.klog_topic_cursor_options, error) {
	c := C.klog_topic_cursor_options{
		struct_size:  C.sizeof_klog_topic_cursor_options,
		flags:        flagIf(o.Follow, C.KLOG_CURSOR_FOLLOW) | flagIf(o.Merge, C.KLOG_CURSOR_MERGE),
		isolation:    C.uint32_t(o.Isolation),
		memory_bytes: C.uint64_t(o.MemoryBytes),
	}
	switch {
	case o.Latest && !o.From.IsZero():
		return c, invalidArgument("TopicCursorOptions has both From and Latest; choose one")
	case strings.ContainsRune(o.Group, 0):
		return c, invalidArgument("TopicCursorOptions.Group contains a NUL")
	case !o.Until.IsZero() && o.Until.UnixMilli() <= 0:
		return c, invalidArgument("TopicCursorOptions.Until must be after 1970")
	case o.Latest:
		c.from_ms = C.KLOG_OFFSET_LATEST
	default:
		c.from_ms = C.int64_t(max(o.From.UnixMilli(), 0))
	}
	c.until_ms = C.int64_t(max(o.Until.UnixMilli(), 0))
	if o.Group != "" {
		c.group, _ = chars(o.Group + "\x00")
		pinner.Pin(c.group)
	}
	return c, nil
}

// TopicCursor opens a cursor over all partitions of a topic, which must have at least one. opts may be nil.
func (m *Manager) TopicCursor(topic string, opts *TopicCursorOptions) (*TopicCursor, error) {
	var pinner runtime.Pinner
	defer pinner.Unpin()
	with, failed := orZero(opts).c(&pinner)
	if failed != nil {
		return nil, failed
	}
	at, size := requiredChars(topic)
	var c C.klog_topic_cursor
	var fd C.int
	err := cError()
	if status := C.klog_topic_cursor_open(m.c, at, size, &with, &c, &fd, &err); status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	cursor := &TopicCursor{manager: m, c: c, buf: make([]byte, bufferAtFirst)}
	if fd >= 0 {
		if cursor.ready, failed = pollable(fd, "klog topic cursor"); failed != nil {
			C.klog_topic_cursor_close(c)
			return nil, failed
		}
	}
	// The closer must not refer to the cursor, or that is never collected.
	ready := cursor.ready
	m.handles.add(handle{uint64(c.id), func(id uint64) {
		C.klog_topic_cursor_close(C.klog_topic_cursor{id: C.uint64_t(id)})
		if ready != nil {
			ready.Close() // This ends a wait.
		}
	}})
	cursor.cleanup = guard(cursor, &m.handles, uint64(c.id))
	return cursor, nil
}

// Next returns the next records, at least one. They are valid until the next call; use Record.Clone to keep one.
//
// At the end of all partitions it returns io.EOF. With Follow it waits instead, without holding a thread, until ctx is
// done or the cursor is closed.
//
// An error of one partition has Error.Partition, and the next call continues. Records that retention has deleted before
// they were read fail one call with ErrOffsetOutOfRange, with the first of them in Error.Offset and their count in
// Error.Position.
func (c *TopicCursor) Next(ctx context.Context) ([]TopicRecord, error) {
	if ctx.Err() != nil {
		return nil, cancelled(ctx)
	}
	records, answer := c.take()
	if records != nil || answer != nil {
		return records, answer
	}
	wait, failed := c.ready.SyscallConn()
	if failed == nil {
		c.ready.SetReadDeadline(time.Time{})
		defer context.AfterFunc(ctx, func() { c.ready.SetReadDeadline(time.Unix(1, 0)) })()
		failed = wait.Read(func(uintptr) bool {
			records, answer = c.take()
			return records != nil || answer != nil
		})
	}
	switch {
	case failed == nil:
		return records, answer
	case ctx.Err() != nil:
		return nil, cancelled(ctx)
	case c.closed.Load():
		return nil, statusError(C.KLOG_ERR_CLOSED)
	}
	// The manager was closed, or the context of an earlier call has set its deadline late.
	return c.Next(ctx)
}

// take returns neither records nor an error if a cursor that follows has to wait.
func (c *TopicCursor) take() ([]TopicRecord, error) {
	defer runtime.KeepAlive(c)
	spoil(c.buf)
	var count C.size_t
	err := cError()
	status := C.klog_topic_cursor_next_packed(c.c, unsafe.Pointer(unsafe.SliceData(c.buf)), C.size_t(len(c.buf)),
		(*C.int32_t)(&c.partitions[0]), topicRecordsMax, &count, 0, C.klog_cancel{}, &err)
	switch status {
	case C.KLOG_OK:
		return c.decode(int(count))
	case C.KLOG_ERR_END:
		return nil, io.EOF
	case C.KLOG_ERR_TIMED_OUT:
		return nil, nil
	case C.KLOG_ERR_BUFFER_TOO_SMALL:
		c.buf = make([]byte, max(int(err.position), 2*len(c.buf)))
		return c.take()
	}
	return nil, newError(status, &err)
}

func (c *TopicCursor) decode(count int) ([]TopicRecord, error) {
	if err := c.packed.begin(c.buf); err != nil {
		return nil, err
	}
	if missing := count - len(c.records); missing > 0 {
		c.records = append(c.records, make([]TopicRecord, missing)...)
	}
	records := c.records[:count:count]
	for i := range records {
		records[i].Partition = c.partitions[i]
		if err := c.packed.next(&records[i].Record); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// Commit commits for the cursor's group the positions after all records that Next has returned.
func (c *TopicCursor) Commit(durability Durability) error {
	defer runtime.KeepAlive(c)
	err := cError()
	return newError(C.klog_topic_cursor_commit(c.c, C.uint32_t(durability), &err), &err)
}

// Close closes the cursor, and commits nothing. Closing twice does nothing.
func (c *TopicCursor) Close() error {
	if c.closed.CompareAndSwap(false, true) {
		c.cleanup.Stop()
		c.manager.handles.remove(uint64(c.c.id))
	}
	return nil
}

// ReadTopic calls handle for each record of a TopicCursor, and returns nil at its end. A record is valid only during that
// call. With a group, it commits after each Next whose records were all handled, so a failure may repeat some.
//
// It returns the first error of handle or of the cursor. If that reports missed records, a group continues after them.
func (m *Manager) ReadTopic(ctx context.Context, topic string, opts *TopicCursorOptions, handle func(TopicRecord) error) error {
	cursor, err := m.TopicCursor(topic, opts)
	if err != nil {
		return err
	}
	defer cursor.Close()
	// Without this commit, a restart before the first record would skip the records that have arrived meanwhile.
	if options := orZero(opts); options.Group != "" && options.Latest {
		err = cursor.Commit(PageCache)
	}
	for err == nil {
		var records []TopicRecord
		records, err = cursor.Next(ctx)
		for _, record := range records {
			if err := handle(record); err != nil {
				return err
			}
		}
		if orZero(opts).Group != "" {
			failed := cursor.Commit(PageCache)
			if err == io.EOF {
				return failed
			}
			err = cmp.Or(err, failed)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}
