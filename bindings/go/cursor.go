package klog

// #include "shim.h"
import "C"

import (
	"context"
	"io"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"
)

// How large a cursor's buffer is at first. It grows to what the largest record needs.
const bufferAtFirst = 256 << 10

// Offsets at which a cursor, or an iteration over records, can start.
const (
	// FromEarliest is the log start offset. ReadRaw, Batches, Fetch and AbortedTransactions accept it too.
	FromEarliest int64 = C.KLOG_OFFSET_EARLIEST
	// FromLatest is the end of what the isolation can read, so only new records follow.
	FromLatest int64 = C.KLOG_OFFSET_LATEST
	// FromLast is the last readable record, or else FromLatest.
	FromLast int64 = C.KLOG_OFFSET_LAST
)

// Cursor reads the records of a log in order, with one cgo call per buffer and no allocation per record. It is not
// safe for concurrent use, except that any goroutine may call Close.
type Cursor struct {
	log     *Log
	c       C.klog_cursor
	cleanup runtime.Cleanup
	closed  atomic.Bool
	// What to do at the end of what may be read; nil is to say io.EOF.
	follow *ReadOptions
	// Closed with the cursor, for a Next that waits.
	gone chan struct{}
	// The end of the readable data after the last wait. The records below it are returned without another wait.
	awaited int64

	buf    []byte
	packed decoder
	next   int64
	result C.klog_read_result
	err    C.klog_error
	record Record
	// The reused storage of record.Headers, which the caller may have replaced with a slice of its own.
	headers []Header
	// Manager.truncations when the buffer was last known to be valid.
	truncations uint64
	skipped     int64
}

// Cursor opens a cursor at an offset, which may be inside a batch. The first Next checks the offset.
func (l *Log) Cursor(from int64, opts *ReadOptions) (*Cursor, error) {
	return l.cursor(from, opts, nil)
}

// cursor opens a cursor with this buffer, or with a new one.
func (l *Log) cursor(from int64, opts *ReadOptions, buf []byte) (*Cursor, error) {
	defer runtime.KeepAlive(l)
	with := opts.forCursor()
	err := cError()
	var c C.klog_cursor
	if status := C.klog_cursor_open(l.c, C.int64_t(from), &with, &c, &err); status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	return l.newCursor(c, from, opts, buf), nil
}

// forCursor lets the library read into the cursor's buffer, which saves copying the keys and values.
func (o *ReadOptions) forCursor() C.klog_read_options {
	c := o.c()
	c.flags |= C.KLOG_READ_IN_PLACE
	return c
}

func (l *Log) newCursor(c C.klog_cursor, from int64, opts *ReadOptions, buf []byte) *Cursor {
	if buf == nil {
		buf = make([]byte, bufferAtFirst)
	}
	cursor := &Cursor{log: l, c: c, next: position(c, from), buf: buf}
	if opts != nil && opts.Follow {
		copied := *opts
		cursor.follow, cursor.gone = &copied, make(chan struct{})
	}
	l.manager.handles.add(handle{uint64(c.id), func(id uint64) { C.klog_cursor_close(C.klog_cursor{id: C.uint64_t(id)}) }})
	cursor.cleanup = guard(cursor, &l.manager.handles, uint64(c.id))
	return cursor
}

// Skipped returns how many offsets Log.Resume skipped because retention had deleted the group's position. A group in
// klog.retention.groups that has never committed counts from offset 0. For any other cursor it is 0.
func (c *Cursor) Skipped() int64 { return c.skipped }

// position is where a cursor is after it was moved to an offset. Only the library knows what a negative one stands for.
func position(c C.klog_cursor, offset int64) int64 {
	resolved := C.int64_t(offset)
	if offset < 0 {
		// It fails only if the log is gone, which the next read reports.
		C.klog_cursor_position(c, &resolved, nil)
	}
	return int64(resolved)
}

// Next returns the next record. Its key, value and headers are valid until the next call of Next, SeekTo, SeekTail or
// Close; use Record.Clone to keep it.
//
// At the log end it returns io.EOF, and a later call returns newer records. With ReadOptions.Follow it waits instead,
// without holding a thread, until a record arrives, ctx is done, or the cursor or log is closed. The cursor keeps its
// position. Corruption is reported once, and the next call resumes after it.
//
// If a truncation removes records that the cursor has passed, one call fails with ErrOffsetOutOfRange, and the next one
// continues at Error.ResumeOffset.
func (c *Cursor) Next(ctx context.Context) (*Record, error) {
	if done := ctx.Done(); done != nil {
		select {
		case <-done:
			return nil, c.log.named(cancelled(ctx))
		default:
		}
	}
	if c.closed.Load() || c.log.manager.isClosed.Load() {
		return nil, c.log.named(statusError(C.KLOG_ERR_CLOSED))
	}
	if c.packed.left != 0 && c.truncations != c.log.manager.truncations.Load() {
		if err := c.checkTruncation(); err != nil {
			return nil, err
		}
	}
	if c.packed.left == 0 {
		if err := c.fill(ctx); err != nil {
			return nil, err
		}
	}
	c.record.Headers = c.headers
	if err := c.packed.next(&c.record); err != nil {
		return nil, c.log.named(err)
	}
	c.headers = c.record.Headers
	c.next = c.record.Offset + 1
	return &c.record, nil
}

// fill fetches as many records as fit the buffer.
func (c *Cursor) fill(ctx context.Context) error {
	defer runtime.KeepAlive(c)
	spoil(c.buf)
	for {
		if c.closed.Load() {
			return c.log.named(statusError(C.KLOG_ERR_CLOSED))
		}
		if c.mustAwaitMinBytes() {
			if err := c.await(ctx); err != nil {
				return err
			}
		}
		c.prepareRead()
		status := C.klog_cursor_next_packed(c.c, unsafe.Pointer(unsafe.SliceData(c.buf)), C.size_t(len(c.buf)), &c.result, &c.err)
		switch status {
		case C.KLOG_OK:
			if c.result.records == 0 {
				c.next = int64(c.result.next_offset)
				continue
			}
			return c.log.named(c.packed.begin(c.buf[:c.result.bytes]))
		case C.KLOG_ERR_END, C.KLOG_ERR_WOULD_BLOCK:
			c.next = int64(c.result.next_offset)
			if c.follow == nil && status == C.KLOG_ERR_END {
				return io.EOF
			}
			if c.follow == nil {
				return c.log.failed(status, &c.err)
			}
			if err := c.await(ctx); err != nil {
				return err
			}
		case C.KLOG_ERR_BUFFER_TOO_SMALL:
			// With the margin, the next record of this size can be read in place.
			c.buf = make([]byte, max(int(c.result.bytes_needed)+bufferAtFirst/2, 2*len(c.buf)))
		default:
			if !c.isTruncation(status) {
				return c.log.failed(status, &c.err)
			}
			if err := c.resume(); err != nil {
				return err
			}
		}
	}
}

// mustAwaitMinBytes reports whether there are records that no wait for MinBytes has covered. Without records the read
// comes first, because it reports an offset that is out of range.
func (c *Cursor) mustAwaitMinBytes() bool {
	if c.follow == nil || c.follow.MinBytes <= 1 || c.next < c.awaited {
		return false
	}
	_, status, _ := c.log.look(wanted{kind: c.follow.waitKind(c), offset: c.next})
	return status == C.KLOG_OK
}

func (c *Cursor) await(ctx context.Context) error {
	end, err := c.follow.await(ctx, c.log, c.next, c.follow.MinBytes, c)
	if err == nil {
		c.awaited = end
	}
	return err
}

func (c *Cursor) prepareRead() {
	c.truncations = c.log.manager.truncations.Load()
	c.result.struct_size = C.sizeof_klog_read_result
	c.err.struct_size = C.sizeof_klog_error
}

func (c *Cursor) isTruncation(status C.klog_status) bool {
	return status == C.KLOG_ERR_OFFSET_OUT_OF_RANGE && c.err.flags&C.KLOG_ERRF_LOG_TRUNCATED != 0
}

// checkTruncation asks the library for a truncation without reading a record. The next read reports any other error.
func (c *Cursor) checkTruncation() error {
	defer runtime.KeepAlive(c)
	c.prepareRead()
	if status := C.klog_cursor_next(c.c, nil, 0, &c.result, &c.err); !c.isTruncation(status) {
		return nil
	}
	return c.resume()
}

// resume handles the truncation that the library has just reported. The library's cursor is ahead by the buffer, so this
// one fails only if it has passed the removed offset too.
func (c *Cursor) resume() error {
	removed, resume := int64(c.err.offset), int64(c.result.next_offset)
	c.awaited = min(c.awaited, removed)
	if c.next <= removed && resume == removed {
		c.packed.dropFrom(removed)
		return nil
	}
	c.packed.left, c.next = 0, resume
	failed := c.log.failed(C.KLOG_ERR_OFFSET_OUT_OF_RANGE, &c.err).(*Error)
	failed.ResumeOffset = resume
	return failed
}

// Batch describes the batch of the last record. It requires ReadOptions.BatchInfo.
func (c *Cursor) Batch() BatchInfo { return c.packed.batch }

// Offset returns the cursor's position.
func (c *Cursor) Offset() int64 { return c.next }

// SeekTo moves the cursor to an offset.
func (c *Cursor) SeekTo(offset int64) error {
	defer runtime.KeepAlive(c)
	err := cError()
	if status := C.klog_cursor_seek(c.c, C.int64_t(offset), &err); status != C.KLOG_OK {
		return c.log.failed(status, &err)
	}
	c.packed.left, c.awaited = 0, 0
	c.next = position(c.c, offset)
	return nil
}

// SeekTail moves the cursor to the first of the last count records that it can return, or to the log start offset if
// there are fewer. It counts records, so the offsets that compaction, markers and its isolation leave out do not matter.
func (c *Cursor) SeekTail(count uint64) error {
	defer runtime.KeepAlive(c)
	err := cError()
	if status := C.klog_cursor_seek_tail(c.c, C.uint64_t(count), &err); status != C.KLOG_OK {
		return c.log.failed(status, &err)
	}
	c.packed.left, c.awaited = 0, 0
	c.next = position(c.c, -1)
	return nil
}

// All yields the records up to the log end or, with ReadOptions.Follow, until ctx is done. A record is valid until the
// next iteration; use Record.Clone to keep it. Iteration continues after the error of a corrupt batch or a
// truncation, and stops when ctx is done or the cursor cannot read any further.
func (c *Cursor) All(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { c.each(ctx, false, yield) }
}

// each is the loop of All. With copies, it yields records that the caller may keep.
func (c *Cursor) each(ctx context.Context, copies bool, yield func(Record, error) bool) {
	failedAt := int64(-1)
	for {
		record, err := c.Next(ctx)
		if err == io.EOF {
			return
		}
		if err != nil {
			if !yield(Record{}, err) || !goesOn(err) {
				return
			}
			// A cursor cannot pass all corruption, such as a segment that was cut while it was open.
			at := position(c.c, -1)
			if at == failedAt && err.(*Error).ResumeOffset < 0 {
				return
			}
			failedAt = at
			continue
		}
		if copies {
			record.detach()
		}
		if !yield(*record, nil) {
			return
		}
	}
}

// goesOn is whether a cursor gives more behind an error.
func goesOn(err error) bool {
	e, is := err.(*Error)
	return is && (e.Status == ErrCorruptMessage || e.Status == ErrInvalidRecord || e.Status == ErrUnsupportedCompressionType ||
		e.ResumeOffset >= 0)
}

// Close closes the cursor and invalidates its records. Closing twice does nothing.
func (c *Cursor) Close() error {
	if c.closed.CompareAndSwap(false, true) {
		c.cleanup.Stop()
		c.log.manager.handles.remove(uint64(c.c.id))
		if c.gone != nil {
			close(c.gone)
		}
	}
	return nil
}

// buffers of cursors that nobody sees.
var buffers = sync.Pool{New: func() any {
	buf := make([]byte, bufferAtFirst)
	return &buf
}}

// Records yields the records, or errors, from an offset to the log end. A record is valid until the next iteration;
// OwnedRecords yields records that can be kept.
//
//	for record, err := range log.Records(ctx, klog.FromEarliest) {
//		if err != nil {
//			return err
//		}
//		fmt.Println(record.Offset, string(record.Value))
//	}
func (l *Log) Records(ctx context.Context, from int64) iter.Seq2[Record, error] {
	return l.records(ctx, from, nil, false)
}

// Follow is like Records, but waits for new records at the log end. It ends with an error when ctx is done or the log
// is closed.
//
//	for record, err := range log.Follow(ctx, klog.FromLatest) {
//		if errors.Is(err, context.Canceled) {
//			return nil
//		}
//		...
//	}
func (l *Log) Follow(ctx context.Context, from int64) iter.Seq2[Record, error] {
	return l.records(ctx, from, &ReadOptions{Follow: true}, false)
}

func (l *Log) records(ctx context.Context, from int64, opts *ReadOptions, copies bool) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		buf := buffers.Get().(*[]byte)
		cursor, err := l.cursor(from, opts, *buf)
		if err != nil {
			yield(Record{}, err)
			return
		}
		defer func() {
			cursor.Close()
			// A buffer that grew for a large record is not kept.
			if len(cursor.buf) == bufferAtFirst {
				spoil(cursor.buf)
				buffers.Put(buf)
			}
		}()
		cursor.each(ctx, copies, yield)
	}
}
