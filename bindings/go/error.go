package klog

// #include "shim.h"
import "C"

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"unsafe"
)

// Error holds the details of a failed call. Extract it with errors.As.
//
// errors.Is finds the status (klog.ErrOffsetOutOfRange), the operating system's error (syscall.ENOSPC), the cause of a
// cancellation (context.Canceled), and os.ErrClosed, os.ErrDeadlineExceeded and fs.ErrNotExist where they apply.
type Error struct {
	// Status is the kind of error.
	Status Status
	// Kafka is Kafka's error code for the same failure. It is 0 if Kafka has none, as for ErrCancelled. To a Kafka
	// client 0 means success, so a broker must send another code then.
	Kafka KafkaCode
	// Errno is the operating system's error number, 0 without one.
	Errno syscall.Errno
	// Topic is the topic of the log concerned, or empty.
	Topic string
	// Partition is the one concerned, -1 if none.
	Partition int32
	// Offset is that of the record concerned, -1 if none.
	Offset int64
	// ResumeOffset is where to continue after ReadRaw or Batches met a corrupt batch. With ErrOffsetOutOfRange it is
	// where a Cursor continues after a truncation, which removed the records from Offset on. It is -1 otherwise.
	ResumeOffset int64
	// Position is a byte position in a file or buffer, or -1. With ErrBufferTooSmall it may be the required size.
	Position int64
	// RecordIndex is the index in the input, or the line of a text; -1 if none.
	RecordIndex int32
	// Refused lists the rejected records of an append.
	Refused []RefusedRecord
	// Path is the file or directory concerned, empty if none.
	Path string
	// Msg is the error message.
	Msg string
	// Retriable: the same call may succeed later.
	Retriable bool
	// Fatal: close the manager.
	Fatal bool
	// DirOffline: the log's directory went offline.
	DirOffline bool
	// Misuse: the caller misused the API, for example with an invalid option or a negative offset.
	Misuse bool

	cause error
}

// RefusedRecord is the error for one rejected record.
type RefusedRecord struct {
	Index int32
	Kafka KafkaCode
}

// Error returns the status and the message.
func (e *Error) Error() string {
	var text strings.Builder
	text.WriteString("klog: ")
	if e.Topic != "" {
		fmt.Fprintf(&text, "%s-%d: ", e.Topic, e.Partition)
	}
	text.WriteString(e.Status.String())
	if e.Msg != "" {
		text.WriteString(": " + e.Msg)
	}
	if e.Path != "" && !strings.Contains(e.Msg, e.Path) {
		text.WriteString(": " + e.Path)
	}
	return text.String()
}

// Is reports whether target is the error's status or the equivalent standard error.
func (e *Error) Is(target error) bool {
	switch target {
	case e.Status:
		return true
	case os.ErrClosed:
		return e.Status == ErrClosed
	case os.ErrDeadlineExceeded:
		return e.Status == ErrTimedOut
	case fs.ErrNotExist:
		return e.Status == ErrUnknownTopicOrPartition || e.Status == ErrLogDirNotFound
	}
	return false
}

// Unwrap returns the system error and the cause of a cancellation, if any.
func (e *Error) Unwrap() []error {
	var all []error
	if e.Errno != 0 {
		all = append(all, e.Errno)
	}
	if e.cause != nil {
		all = append(all, e.cause)
	}
	return all
}

// newError takes over what the library said. It is nil for KLOG_OK. The library's text is copied, and err is not kept.
func newError(status C.klog_status, err *C.klog_error) error {
	if status == C.KLOG_OK {
		return nil
	}
	e := &Error{
		Status:       Status(status),
		Kafka:        KafkaCode(err.kafka_code),
		Errno:        syscall.Errno(err.os_errno),
		Partition:    int32(err.partition),
		Offset:       int64(err.offset),
		ResumeOffset: -1,
		Position:     int64(err.position),
		RecordIndex:  int32(err.record_index),
		Msg:          string(unsafe.Slice((*byte)(unsafe.Pointer(&err.message)), err.message_len)),
		Path:         string(unsafe.Slice((*byte)(unsafe.Pointer(&err.path)), err.path_len)),
		Retriable:    err.flags&C.KLOG_ERRF_RETRIABLE != 0,
		Fatal:        err.flags&C.KLOG_ERRF_FATAL != 0,
		DirOffline:   err.flags&C.KLOG_ERRF_DIR_OFFLINE != 0,
		Misuse:       err.flags&C.KLOG_ERRF_CALLER_BUG != 0,
	}
	// This package holds the handles, so one that the library no longer knows was closed.
	if status == C.KLOG_ERR_STALE_HANDLE {
		e.Status, e.Kafka = ErrClosed, ErrClosed.kafkaCode()
	}
	return e
}

// statusError creates an error from a status alone, with the Kafka code and the flags that the library would give it.
func statusError(status C.klog_status) error {
	err := C.klog_error{partition: -1, offset: -1, position: -1, record_index: -1}
	err.kafka_code, err.flags = C.int32_t(Status(status).kafkaCode()), Status(status).flags()
	return newError(status, &err)
}

// cError is room for what the library says about a failure.
func cError() C.klog_error {
	collect()
	return C.klog_error{struct_size: C.sizeof_klog_error}
}
