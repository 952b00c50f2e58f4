package klog

// #include "shim.h"
import "C"

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// Log is one partition of a topic. It is safe for concurrent use, including Close.
type Log struct {
	id      LogID
	manager *Manager
	c       C.klog_log
	cleanup runtime.Cleanup
	closed  atomic.Bool
	// closing is read-locked between an append and its shared flush, after Manager.closing.
	closing     sync.RWMutex
	groupCommit groupCommit
}

// LogOptions configure Manager.Log.
type LogOptions struct {
	// Create creates the log if it does not exist.
	Create bool
	// Config, if not nil, replaces the topic's overrides. See TopicConfig.
	Config Config
	// TopicID is the topic's id. A log with a different id returns ErrInconsistentTopicID.
	TopicID *[16]byte
	// ManualHighWatermark lets the caller move the high watermark with SetHighWatermark. It resumes from its checkpoint,
	// clamped to the log, or from the log start if it has none. A log that klog has created stores the choice, and
	// every later open honours it, with or without this option, until Log.ReleaseHighWatermark.
	ManualHighWatermark bool
	// Dir is the directory in which to create the log. The default is the one with the fewest logs, or the next if that
	// fails.
	Dir string
}

// Log opens a log. It returns ErrUnknownTopicOrPartition if the log does not exist and Create is not set. All handles
// of a partition share one log.
//
// While a log directory is offline, the log may be in it, so creating one returns ErrKafkaStorage. See CreateOptions.New.
func (m *Manager) Log(topic string, partition int32, opts *LogOptions) (*Log, error) {
	if opts == nil {
		opts = &LogOptions{}
	}
	return m.openLog(topic, partition, opts, 0)
}

// CreateOptions configure Manager.CreateLog. nil and the zero value select the defaults.
type CreateOptions struct {
	// New creates the log even while a log directory is offline, like Kafka's isNew. The caller guarantees that no
	// earlier run has created the log, or tried to, unless it was deleted since. Otherwise it may exist twice when the
	// directory is back. Set Config too, because the topic's stored overrides may be offline.
	New bool
	// DirectoryID, if Dir is empty, selects the directory by its id; see Manager.DirID. As in Kafka, an id that no
	// directory has is ignored. Neither it nor Dir implies New.
	DirectoryID *[16]byte

	// The other fields are those of LogOptions.
	Dir                 string
	Config              Config
	TopicID             *[16]byte
	ManualHighWatermark bool
}

// CreateLog is like Log with LogOptions.Create, but has more options. If the log exists, it opens it.
func (m *Manager) CreateLog(topic string, partition int32, opts *CreateOptions) (*Log, error) {
	if opts == nil {
		opts = &CreateOptions{}
	}
	with := LogOptions{
		Create: true, Config: opts.Config, TopicID: opts.TopicID, ManualHighWatermark: opts.ManualHighWatermark, Dir: opts.Dir,
	}
	var flags C.uint32_t
	if opts.New {
		flags |= C.KLOG_LOG_NEW
	}
	if opts.DirectoryID != nil && opts.Dir == "" {
		// The library takes the id in place of the path.
		flags |= C.KLOG_LOG_DIR_ID
		with.Dir = string(opts.DirectoryID[:])
	}
	return m.openLog(topic, partition, &with, flags)
}

// openLog opens a log with opts and further KLOG_LOG_ flags.
func (m *Manager) openLog(topic string, partition int32, opts *LogOptions, flags C.uint32_t) (*Log, error) {
	with := C.klog_log_options{struct_size: C.sizeof_klog_log_options, flags: flags}
	if opts.Create {
		with.flags |= C.KLOG_LOG_CREATE
	}
	if opts.ManualHighWatermark {
		with.flags |= C.KLOG_LOG_MANUAL_HW
	}
	if opts.TopicID != nil {
		with.flags |= C.KLOG_LOG_HAS_TOPIC_ID
		for i, b := range opts.TopicID {
			with.topic_id[i] = C.uint8_t(b)
		}
	}
	if opts.Config != nil {
		config, failed := cConfig(C.KLOG_CONFIG_TOPIC, opts.Config)
		if failed != nil {
			return nil, failed
		}
		defer C.klog_config_close(config)
		defer m.configVersion.Add(1)
		with.config = config
	}
	var pinner runtime.Pinner
	defer pinner.Unpin()
	if opts.Dir != "" {
		at, size := chars(opts.Dir)
		pinner.Pin(at)
		with.dir, with.dir_len = at, C.uint64_t(size)
	}
	l := &Log{id: LogID{topic, partition}, manager: m}
	at, size := chars(topic)
	if at == nil {
		at = first([]byte{})
	}
	err := cError()
	var c C.klog_log
	if status := C.klog_log_open(m.c, at, size, C.int32_t(partition), &with, &c, &err); status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	l.c = c
	m.handles.add(handle{uint64(c.id), func(id uint64) { C.klog_log_close(C.klog_log{id: C.uint64_t(id)}) }})
	l.cleanup = guard(l, &m.handles, uint64(c.id))
	return l, nil
}

// ID is the log's name.
func (l *Log) ID() LogID { return l.id }

// Close closes this handle; the log stays open in its manager. Manager.Close also closes it. It may wait for the sync
// of running appends.
func (l *Log) Close() error {
	l.closing.Lock()
	defer l.closing.Unlock()
	if l.closed.CompareAndSwap(false, true) {
		l.cleanup.Stop()
		l.manager.handles.remove(uint64(l.c.id))
	}
	return nil
}

// failed is an error of a call on this log.
func (l *Log) failed(status C.klog_status, err *C.klog_error) error {
	failed := newError(status, err)
	if e, is := failed.(*Error); is {
		e.Topic, e.Partition = l.id.Topic, l.id.Partition
	}
	return failed
}

// named puts the log's name into an error of a call on this log.
func (l *Log) named(failed error) error {
	if e, is := failed.(*Error); is {
		e.Topic, e.Partition = l.id.Topic, l.id.Partition
	}
	return failed
}

// EndOffset returns the log end offset: the next offset to be assigned.
func (l *Log) EndOffset() (int64, error) {
	defer runtime.KeepAlive(l)
	var end C.int64_t
	if status := C.klog_log_end_offset(l.c, &end); status != C.KLOG_OK {
		return 0, l.named(statusError(status))
	}
	return int64(end), nil
}

// LogInfo is a snapshot of a log's offsets and sizes.
type LogInfo struct {
	LogStartOffset   int64
	HighWatermark    int64
	LastStableOffset int64
	LogEndOffset     int64
	RecoveryPoint    int64 // below it everything was flushed
	FirstDirtyOffset int64 // below it the log was compacted; -1 if it never was
	LatestEpoch      int32 // -1 for none
	Segments         uint64
	Bytes            uint64
	Producers        uint64
	TopicID          *[16]byte // nil without one
}

// Info returns a consistent snapshot of the log's offsets, epoch and sizes.
func (l *Log) Info() (LogInfo, error) {
	defer runtime.KeepAlive(l)
	c := C.klog_log_info{struct_size: C.sizeof_klog_log_info}
	err := cError()
	if status := C.klog_log_get_info(l.c, &c, &err); status != C.KLOG_OK {
		return LogInfo{}, l.failed(status, &err)
	}
	info := LogInfo{
		LogStartOffset: int64(c.log_start_offset), HighWatermark: int64(c.high_watermark),
		LastStableOffset: int64(c.last_stable_offset), LogEndOffset: int64(c.log_end_offset),
		RecoveryPoint: int64(c.recovery_point), FirstDirtyOffset: int64(c.first_dirty_offset),
		LatestEpoch: int32(c.latest_epoch),
		Segments:    uint64(c.segments), Bytes: uint64(c.bytes), Producers: uint64(c.producers),
	}
	if c.flags&C.KLOG_LOG_HAS_TOPIC_ID != 0 {
		info.TopicID = new([16]byte)
		for i, b := range c.topic_id {
			info.TopicID[i] = byte(b)
		}
	}
	return info, nil
}

// SetConfig replaces all overrides of the log's topic, for every partition, and stores them. A retention limit of -1
// stays if they omit it. See also AlterConfig.
func (l *Log) SetConfig(overrides Config) error {
	defer runtime.KeepAlive(l)
	config, failed := cConfig(C.KLOG_CONFIG_TOPIC, overrides)
	if failed != nil {
		return failed
	}
	defer C.klog_config_close(config)
	defer l.manager.configVersion.Add(1)
	err := cError()
	return l.failed(C.klog_log_set_config(l.c, config, &err), &err)
}

// Roll starts a new segment and returns its base offset.
func (l *Log) Roll() (int64, error) {
	defer runtime.KeepAlive(l)
	var base C.int64_t
	err := cError()
	status := C.klog_roll(l.c, &base, &err)
	return int64(base), l.failed(status, &err)
}

// Delete deletes the log immediately. Its files are removed after file.delete.delay.ms.
func (l *Log) Delete() error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_log_delete(l.c, 0, &err), &err)
}

// Move moves the log to another directory, given by its index in Manager.Dirs. Appends and reads continue. If ctx is
// done first, the next Move resumes the partial copy.
func (l *Log) Move(ctx context.Context, toDir int) error {
	defer runtime.KeepAlive(l)
	return l.named(cancellable(ctx, func(token C.klog_cancel, err *C.klog_error) C.klog_status {
		return C.klog_log_move(l.c, C.uint32_t(toDir), -1, token, err)
	}))
}

// Refresh updates a read-only log with the changes made by the directory's owner.
func (l *Log) Refresh() error {
	defer runtime.KeepAlive(l)
	defer l.manager.truncations.Add(1)
	err := cError()
	return l.failed(C.klog_manager_refresh(l.manager.c, l.c, &err), &err)
}
