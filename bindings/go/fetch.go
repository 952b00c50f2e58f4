package klog

// #include "shim.h"
import "C"

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"reflect"
	"runtime"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Fetch is a zero-copy view of stored batches in one segment. It stays valid until Close, even if the log is
// truncated, compacted or deleted, or its manager is closed. It holds a file descriptor.
//
// It is safe for concurrent use, including Close. Using the result of Bytes or Batches after Close crashes the
// program.
type Fetch struct {
	log  *Log
	c    C.klog_view
	data []byte
	fd   int
	// Where data begins in the file.
	position int64

	firstOffset, nextOffset, segmentBaseOffset int64
	// Whether it is from FetchUnchecked, and whether ReadOptions.Slice was set.
	isUnchecked, isSlice bool

	cleanup runtime.Cleanup
	closed  atomic.Bool
	// One for being open, and one for each call that uses it: the view ends with the last.
	users atomic.Int64
	// Whether memory was given out, which a forgotten Fetch must not take away.
	lent *atomic.Bool
}

// Fetch returns stored batches, from the one that contains the offset to opts.MaxBytes or the end of the segment. At
// the log end it returns an empty Fetch. With ReadOptions.Follow it waits for MinBytes instead, until ctx is done.
// from may be FromEarliest; the first batch can still hold records below the log start offset.
//
// It reads every batch header, to end before a corrupt one. FetchUnchecked saves that time.
func (l *Log) Fetch(ctx context.Context, from int64, opts *ReadOptions) (*Fetch, error) {
	return l.fetchWaiting(ctx, from, opts, 0)
}

// FetchUnchecked is like Fetch, but reads only the batch headers at both ends, as Kafka does, so that any size costs the
// same. The result may contain a corrupt range, which Fetch.Records reports. Any other reader must verify checksums and
// continue after its last valid batch, not at NextOffset, as a Kafka consumer or follower does.
func (l *Log) FetchUnchecked(ctx context.Context, from int64, opts *ReadOptions) (*Fetch, error) {
	return l.fetchWaiting(ctx, from, opts, C.KLOG_READ_UNCHECKED)
}

// fetchWaiting adds flags to those of opts.
func (l *Log) fetchWaiting(ctx context.Context, from int64, opts *ReadOptions, flags C.uint32_t) (*Fetch, error) {
	if ctx.Err() != nil {
		return nil, l.named(cancelled(ctx))
	}
	// The end of the readable data after the latest wait.
	end := from
	for waited := false; ; waited = true {
		f, err := l.fetch(from, opts, flags)
		if err != nil || opts == nil || !opts.Follow {
			return f, err
		}
		at, minBytes := from, opts.rawMinBytes()
		switch {
		case f.Len() > 0:
			if waited || uint64(f.Len()) >= minBytes {
				return f, nil
			}
		case waited && f.segmentBaseOffset >= 0:
			// The first batch exceeds MaxBytes, or the isolation's limit is inside it.
			return f, nil
		default:
			// The isolation's limit may be inside the first batch, and then has to move.
			at = max(at, f.nextOffset, end)
		}
		f.Close()
		if at == FromEarliest {
			info, err := l.Info()
			if err != nil {
				return nil, err
			}
			at = info.LogStartOffset
		}
		if end, err = opts.await(ctx, l, at, minBytes, nil); err != nil {
			return nil, err
		}
	}
}

func (l *Log) fetch(from int64, opts *ReadOptions, flags C.uint32_t) (*Fetch, error) {
	defer runtime.KeepAlive(l)
	with := opts.c()
	with.flags |= flags
	info := C.klog_view_info{struct_size: C.sizeof_klog_view_info}
	err := cError()
	var c C.klog_view
	if status := C.klog_view_open(l.c, C.int64_t(from), &with, &c, &info, &err); status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	f := &Fetch{
		log: l, c: c, fd: int(info.fd), position: int64(info.position),
		firstOffset: int64(info.first_offset), nextOffset: int64(info.next_offset),
		segmentBaseOffset: int64(info.segment_base_offset), lent: new(atomic.Bool),
		isUnchecked: flags&C.KLOG_READ_UNCHECKED != 0, isSlice: opts != nil && opts.Slice,
	}
	if info.len > 0 {
		size := int(info.len)
		f.data = unsafe.Slice((*byte)(info.data), size)[:size:size]
	}
	f.users.Store(1)
	type forgotten struct {
		c    C.klog_view
		lent *atomic.Bool
		site []byte
	}
	f.cleanup = runtime.AddCleanup(f, func(of forgotten) {
		leaked.Add(1)
		tellLeak(of.site)
		if !of.lent.Load() {
			C.klog_view_close(of.c)
		}
	}, forgotten{c, f.lent, noteSite()})
	return f, nil
}

// use keeps the view open until unuse; false if it is closed.
func (f *Fetch) use() bool {
	for {
		users := f.users.Load()
		if users == 0 {
			return false
		}
		if f.users.CompareAndSwap(users, users+1) {
			return true
		}
	}
}

func (f *Fetch) unuse() {
	if f.users.Add(-1) == 0 {
		C.klog_view_close(f.c)
	}
	runtime.KeepAlive(f)
}

// Close releases the Fetch after running calls have returned. Closing twice does nothing.
func (f *Fetch) Close() error {
	if f.closed.CompareAndSwap(false, true) {
		f.cleanup.Stop()
		f.unuse()
	}
	return nil
}

// Len returns the size in bytes.
func (f *Fetch) Len() int { return len(f.data) }

// FirstOffset returns the base offset of the first batch, which may be below the requested offset.
func (f *Fetch) FirstOffset() int64 { return f.firstOffset }

// NextOffset returns the offset for the next Fetch.
func (f *Fetch) NextOffset() int64 { return f.nextOffset }

// Bytes returns the batches, or nil after Close. The slice is a read-only file mapping that does not keep the Fetch
// alive: keep a reference to the Fetch while using it.
func (f *Fetch) Bytes() []byte {
	if f.closed.Load() {
		return nil
	}
	f.lent.Store(true)
	return f.data
}

// Region returns the segment, byte position and length of the batches.
func (f *Fetch) Region() (segmentBaseOffset, position, length int64) {
	return f.segmentBaseOffset, f.position, int64(len(f.data))
}

// Batches yields the batches. Each is valid until Close.
func (f *Fetch) Batches() iter.Seq[RawBatch] {
	return func(yield func(RawBatch) bool) {
		for rest := f.Bytes(); len(rest) > 0; {
			var batch RawBatch
			if batch, rest = NextBatch(rest); batch != nil && !yield(batch) {
				return
			}
		}
		runtime.KeepAlive(f)
	}
}

// Records yields the verified, decompressed records, including any below the requested offset. A record is valid until
// the next iteration; use Record.Clone to keep it.
func (f *Fetch) Records() iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if !f.use() {
			yield(Record{}, f.log.named(statusError(C.KLOG_ERR_CLOSED)))
			return
		}
		defer f.unuse()
		end, isCorrupt := len(f.data), false
		if f.isUnchecked {
			end, isCorrupt = f.checkHeaders()
		}
		for record, err := range Decode(f.data[:end], nil) {
			if !yield(record, err) {
				return
			}
		}
		if isCorrupt {
			failed := statusError(C.KLOG_ERR_CORRUPT_MESSAGE).(*Error)
			failed.Msg = fmt.Sprintf("segment %d has a corrupt batch length or offset near position %d; a Cursor can resume after it",
				f.segmentBaseOffset, f.position+int64(end))
			yield(Record{}, f.log.named(failed))
		}
	}
}

// checkHeaders checks what no checksum covers: the length and the base offset of each batch. It returns the size of the batches
// that pass, and whether corruption follows them.
func (f *Fetch) checkHeaders() (end int, isCorrupt bool) {
	const offsetBytes = 8
	for end < len(f.data) {
		rest := f.data[end:]
		batch, later := NextBatch(rest)
		if batch == nil {
			// A slice may end inside the batch at NextOffset, or inside its first one.
			isLast := end == 0 || len(rest) < offsetBytes || int64(binary.BigEndian.Uint64(rest)) >= f.nextOffset
			return end, !f.isSlice || !isLast
		}
		following := f.nextOffset
		if len(later) >= offsetBytes {
			following = min(following, int64(binary.BigEndian.Uint64(later)))
		}
		if batch.LastOffset() >= following {
			return end, true
		}
		end += len(batch)
	}
	return end, false
}

// WriteTo writes the batches. For a *net.TCPConn, *net.UnixConn or *os.File it uses sendfile.
func (f *Fetch) WriteTo(w io.Writer) (int64, error) {
	if !f.use() {
		return 0, f.log.named(statusError(C.KLOG_ERR_CLOSED))
	}
	defer f.unuse()
	sent := 0
	if to := kernelWriter(w); to != nil && f.fd >= 0 {
		var err error
		if sent, err = f.sendfile(to); err != nil || sent == len(f.data) {
			return int64(sent), err
		}
	}
	n, err := w.Write(f.data[sent:])
	return int64(sent + n), err
}

// kernelWriter is w if the system can write to it by itself. Types of net are told by their names: to import it would put all
// of it into programs that have no network. A type that only embeds one may do more in its Write, and is not meant.
func kernelWriter(w io.Writer) syscall.RawConn {
	_, isFile := w.(*os.File)
	conn, can := w.(syscall.Conn)
	if !can {
		return nil
	}
	if !isFile {
		of := reflect.TypeOf(w)
		if of.Kind() != reflect.Pointer || of.Elem().PkgPath() != "net" || of.Elem().Name() != "TCPConn" && of.Elem().Name() != "UnixConn" {
			return nil
		}
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}
	isStream := isFile
	raw.Control(func(fd uintptr) {
		kind, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TYPE)
		isStream = isStream || err == nil && kind == syscall.SOCK_STREAM
	})
	if !isStream {
		return nil
	}
	return raw
}

// sentByKernel counts bytes, for tests.
var sentByKernel atomic.Uint64

// systemSendfile is replaced in tests.
var systemSendfile = syscall.Sendfile

// sendfileMax is how much is sent by one call of the system's.
const sendfileMax = 4 << 20

// sendfile sends as much as the system takes: all of it, or nothing where it does not do that with this kind of file.
func (f *Fetch) sendfile(to syscall.RawConn) (sent int, failed error) {
	conn := to.Write(func(fd uintptr) bool {
		for sent < len(f.data) {
			// Linux advances the offset, but macOS does not.
			at := f.position + int64(sent)
			n, err := systemSendfile(int(fd), f.fd, &at, min(len(f.data)-sent, sendfileMax))
			switch {
			case n > 0:
				sent += n
				sentByKernel.Add(uint64(n))
			case err == syscall.EINTR:
			case err == syscall.EAGAIN:
				return false
			case err == nil:
				failed = io.ErrUnexpectedEOF
				return true
			default:
				// Files that are appended to, and others that the system does not send to.
				if sent > 0 || err != syscall.EINVAL && err != syscall.ENOTSOCK && !errors.Is(err, errors.ErrUnsupported) {
					failed = os.NewSyscallError("sendfile", err)
				}
				return true
			}
		}
		return true
	})
	if failed == nil {
		failed = conn
	}
	return sent, failed
}
