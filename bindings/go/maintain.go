package klog

// #include "shim.h"
import "C"

import "runtime"

// TruncateTo durably truncates the log, so that the offset is the next one assigned, and reports whether anything was
// removed.
//
// An offset inside a batch is refused, as by TruncateExactly. Only a replica loses that whole batch.
func (l *Log) TruncateTo(offset int64) (bool, error) {
	defer runtime.KeepAlive(l)
	defer l.manager.truncations.Add(1)
	var cut C.uint32_t
	err := cError()
	status := C.klog_truncate_to(l.c, C.int64_t(offset), &cut, &err)
	return cut != 0, l.failed(status, &err)
}

// TruncateExactly is like TruncateTo, but never removes a record between the log start and the offset. If the batch
// that contains the offset has one, it changes nothing and returns ErrOffsetOutOfRange, and Error.Offset is the first
// offset that would be removed.
func (l *Log) TruncateExactly(offset int64) (bool, error) {
	defer runtime.KeepAlive(l)
	defer l.manager.truncations.Add(1)
	var truncated C.uint32_t
	err := cError()
	status := C.klog_truncate_exactly(l.c, C.int64_t(offset), &truncated, &err)
	return truncated != 0, l.failed(status, &err)
}

// TruncateFully deletes all records and continues the log at next. The log start offset becomes start, or next if start
// is -1. Both changes are durable. As in Kafka, a restart raises a log end that is still below the start to the start,
// and a start below next to next.
func (l *Log) TruncateFully(next, start int64) error {
	defer runtime.KeepAlive(l)
	defer l.manager.truncations.Add(1)
	err := cError()
	return l.failed(C.klog_truncate_fully(l.c, C.int64_t(next), C.int64_t(start), &err), &err)
}

// DeleteRecords durably advances the log start offset and returns it. Retention frees the space later. To delete all
// records, pass EndOffset. A negative offset returns ErrOffsetOutOfRange.
func (l *Log) DeleteRecords(before int64) (logStart int64, failed error) {
	defer runtime.KeepAlive(l)
	var start C.int64_t
	err := cError()
	status := C.klog_delete_records(l.c, C.int64_t(before), &start, &err)
	return int64(start), l.failed(status, &err)
}

// RetainOptions configure a retention pass.
type RetainOptions struct {
	// DryRun reports what would be deleted and changes nothing.
	DryRun bool
}

// RetainResult is the result of a retention pass.
type RetainResult struct {
	Segments       uint64
	Bytes          uint64
	LogStartOffset int64 // -1 over all logs
}

// Retain applies retention to all managed logs that are not compacted. It deletes segments that are below the log
// start offset or exceed retention.bytes or retention.ms.
func (m *Manager) Retain(opts *RetainOptions) (RetainResult, error) {
	result, status, err := retain(m, C.klog_log{}, opts)
	return result, newError(status, &err)
}

// Retain applies the stated retention limits to this log, even if its topic is unmanaged.
func (l *Log) Retain(opts *RetainOptions) (RetainResult, error) {
	defer runtime.KeepAlive(l)
	result, status, err := retain(l.manager, l.c, opts)
	return result, l.failed(status, &err)
}

func retain(m *Manager, only C.klog_log, opts *RetainOptions) (RetainResult, C.klog_status, C.klog_error) {
	var flags C.uint32_t
	if opts != nil && opts.DryRun {
		flags = C.KLOG_DRY_RUN
	}
	c := C.klog_retain_result{struct_size: C.sizeof_klog_retain_result}
	err := cError()
	status := C.klog_retain(m.c, only, flags, &c, &err)
	return RetainResult{uint64(c.segments_deleted), uint64(c.bytes_deleted), int64(c.log_start_offset)}, status, err
}
