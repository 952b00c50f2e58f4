package klog

// #include "shim.h"
import "C"

import (
	"errors"
	"runtime"
	"time"
	"unsafe"
)

// Segment describes a segment of a log.
type Segment struct {
	// BaseOffset is at or below the offsets of its records. In the first segment, it may be below the log start offset.
	BaseOffset int64
	// EndOffset is the base offset of the next segment or, for the active segment, the log end offset.
	EndOffset int64
	// Bytes is the size of its batches. A preallocated file is longer.
	Bytes uint64
	// MaxTimestamp is the largest timestamp of its records, or NoTimestamp.
	MaxTimestamp time.Time
	// Path is its .log file.
	Path string
	// Active is set for the segment that receives the appends, which is the last.
	Active bool
}

// Segments lists the log's segments as of one moment, by ascending offset.
//
// Retention, compaction, a truncation or a move may change the files afterwards. PauseCleaning prevents the first two,
// and Flush makes the files durable.
func (l *Log) Segments() ([]Segment, error) {
	return listSegments(l.readSegments)
}

// listSegments calls read with larger sizes until the list fits. The log may roll between two calls.
func listSegments(read func(size int) ([]Segment, int, error)) ([]Segment, error) {
	for size := 4096; ; {
		segments, needed, err := read(size)
		if !errors.Is(err, ErrBufferTooSmall) {
			return segments, err
		}
		size = needed + needed/8
	}
}

// readSegments lists the segments through a buffer of size bytes, and returns the size that they need.
func (l *Log) readSegments(size int) ([]Segment, int, error) {
	defer runtime.KeepAlive(l)
	// The paths follow the entries. In a slice of klog_segment, the garbage collector would take their text for pointers.
	buf := make([]uint64, (size+7)/8)
	entries := (*C.klog_segment)(unsafe.Pointer(&buf[0]))
	var count, needed C.size_t
	err := cError()
	if status := C.klog_segments(l.c, entries, C.size_t(size), &count, &needed, &err); status != C.KLOG_OK {
		return nil, int(needed), l.failed(status, &err)
	}
	segments := make([]Segment, count)
	for i, c := range unsafe.Slice(entries, count) {
		segments[i] = Segment{
			BaseOffset: int64(c.base_offset), EndOffset: int64(c.end_offset), Bytes: uint64(c.bytes),
			MaxTimestamp: time.UnixMilli(int64(c.max_timestamp_ms)), Path: C.GoStringN(c.path, C.int(c.path_len)),
			Active: c.is_active != 0,
		}
	}
	return segments, int(needed), nil
}
