package klog

// #include "shim.h"
// #include <stdlib.h>
import "C"

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

// Options configure Open. The zero value opens existing directories for writing.
type Options struct {
	// CreateDirs creates missing directories instead of returning ErrLogDirNotFound.
	CreateDirs bool
	// ReadOnly takes no lock and writes nothing, so a running broker may own the directories. Waits and Refresh show its
	// changes.
	ReadOnly bool
	// Consumer is like ReadOnly, but can commit offsets, whether or not the owner is running. Resume and CommitOffset
	// lock the group in that log until Close; any other consumer of it gets ErrBusy. It excludes ReadOnly.
	Consumer bool
	// NoBackground disables the library threads that run retention, compaction, flushes and checkpoints; call Tick
	// instead. ReadOnly, Consumer and Clock imply it.
	NoBackground bool
	// Clock, if not zero, starts a manual clock that only Tick advances. It is meant for tests.
	Clock time.Time
	// RecoveryThreads is the number of threads per directory that load and close logs. The default is
	// num.recovery.threads.per.data.dir.
	RecoveryThreads int
	// HighWatermarkFromCheckpoint loads high watermarks from replication-offset-checkpoint; the caller moves them with
	// Log.SetHighWatermark. By default they follow the log end. Each log that is opened stores the choice, as with
	// LogOptions.ManualHighWatermark.
	HighWatermarkFromCheckpoint bool
	// NoMmap disables memory mapping, so a Fetch holds a copy. Use it on network file systems, or if another process
	// may truncate the files, which would raise SIGBUS.
	NoMmap bool
	// BrokerEpoch, if not nil, is written to the clean-shutdown files.
	BrokerEpoch *int64
	// Config is the configuration of the broker.
	Config Config
	// Topics holds overrides by topic name. A topic listed here is managed: retention and compaction apply to it.
	Topics map[string]Config
	// Properties is text in the server.properties format, which may have topic.NAME.KEY lines. It is applied after
	// Config. An unknown key returns ErrUnknownConfig if it is a topic key, or starts with "log.", "klog." or "topic.".
	// Any other may be a plug-in's, and is only a warning.
	Properties string
	// Application has no effect. The defaults that it selected apply to every manager.
	Application bool
}

// Manager is a set of open log directories. It is safe for concurrent use, including Close.
type Manager struct {
	c       C.klog_manager
	handles handles
	// What holds records has a close that may fail.
	appenders sync.Map // of *tickets
	isClosed  atomic.Bool
	waits     waits
	once      sync.Once
	closed    error
	// Counts the calls that may have truncated a log, so that cursors check their buffers.
	truncations atomic.Uint64

	// closing is read-locked between an append and its shared flush.
	closing sync.RWMutex
	// configVersion starts at 1, and rises after each call that may have changed a topic's configuration.
	configVersion atomic.Uint64

	manualClock bool
	warnings    *warnings // nil if they are not logged
}

var checkABI = sync.OnceValue(func() error {
	err := cError()
	return newError(C.klog_abi_check(C.KLOG_ABI, C.KLOG_LAYOUT_HASH, &err), &err)
})

// Open locks the directories (default: log.dirs), then loads and recovers their logs. A log that fails to load is
// listed by Report; the others are served. The manager logs its warnings through log/slog; see SetLogWarnings.
//
// Recovery can take long and cannot be interrupted: ctx is checked only before it starts.
func Open(ctx context.Context, dirs []string, opts *Options) (*Manager, error) {
	if opts == nil {
		opts = &Options{}
	}
	if ctx.Err() != nil {
		return nil, cancelled(ctx)
	}
	if err := checkABI(); err != nil {
		return nil, err
	}
	if err := checkTerminable(dirs...); err != nil {
		return nil, err
	}
	config, failed := brokerConfig(opts)
	if failed != nil {
		return nil, failed
	}
	defer C.klog_config_close(config)

	// The paths are put into C's memory: a pointer to Go's may not stand in memory that the library reads.
	paths := (*[1 << 20]*C.char)(C.calloc(C.size_t(len(dirs)+1), C.size_t(unsafe.Sizeof((*C.char)(nil)))))
	defer C.free(unsafe.Pointer(paths))
	for i, dir := range dirs {
		paths[i] = C.CString(dir)
		defer C.free(unsafe.Pointer(paths[i]))
	}
	with := C.klog_manager_options{
		struct_size:      C.sizeof_klog_manager_options,
		flags:            C.KLOG_OPEN_QUIET, // warnings go to slog instead
		dirs:             &paths[0],
		dir_count:        C.uint64_t(len(dirs)),
		config:           config,
		recovery_threads: C.uint32_t(opts.RecoveryThreads),
	}
	flag := func(is bool, bit C.uint32_t) {
		if is {
			with.flags |= bit
		}
	}
	flag(opts.CreateDirs, C.KLOG_OPEN_CREATE_DIRS)
	flag(opts.NoBackground, C.KLOG_OPEN_NO_BACKGROUND)
	flag(opts.ReadOnly, C.KLOG_OPEN_READ_ONLY)
	flag(opts.Consumer, C.KLOG_OPEN_CONSUMER)
	flag(opts.NoMmap, C.KLOG_OPEN_NO_MMAP)
	flag(opts.HighWatermarkFromCheckpoint, C.KLOG_OPEN_HW_FROM_CHECKPOINT)
	flag(!opts.Clock.IsZero(), C.KLOG_OPEN_MANUAL_CLOCK)
	if !opts.Clock.IsZero() {
		with.now_ms = C.int64_t(opts.Clock.UnixMilli())
	}
	if opts.BrokerEpoch != nil {
		with.flags |= C.KLOG_OPEN_HAS_BROKER_EPOCH
		with.broker_epoch = C.int64_t(*opts.BrokerEpoch)
	}
	m := &Manager{manualClock: !opts.Clock.IsZero()}
	m.configVersion.Store(1)
	err := cError()
	if status := C.klog_manager_open(&with, &m.c, &err); status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	m.warnings = startWarnings(m, opts.ReadOnly || opts.Consumer)
	return m, nil
}

// Close shuts down cleanly: it drains appenders, flushes logs, writes checkpoints and unlocks the directories. Running
// calls finish first; waiting and later calls return ErrClosed. After an error the next Open runs recovery. A second
// Close waits for the first and returns the same result. All warnings are logged before Close returns.
func (m *Manager) Close() error {
	return m.close(0)
}

// Abandon closes without writing anything, as a crash would leave it; the next open recovers.
func (m *Manager) Abandon() error {
	return m.close(C.KLOG_CLOSE_ABANDON)
}

func (m *Manager) close(flags C.uint32_t) error {
	m.once.Do(func() {
		var leftover C.uint32_t
		if flags&C.KLOG_CLOSE_ABANDON != 0 {
			leftover = C.KLOG_CLOSE_DISCARD
		}
		failed := m.closeAppenders(leftover)
		err := cError()
		m.closing.Lock()
		m.closed = newError(C.klog_manager_close(m.c, flags, -1, &err), &err)
		m.closing.Unlock()
		m.isClosed.Store(true)
		// One that was opened meanwhile.
		m.closeAppenders(C.KLOG_CLOSE_DISCARD)
		if m.closed == nil {
			m.closed = failed
		} else if failed != nil {
			m.closed = errors.Join(failed, m.closed)
		}
		m.waits.end()
		m.handles.removeAll()
	})
	m.warnings.finish()
	return m.closed
}

// LogID names a log.
type LogID struct {
	Topic     string
	Partition int32
}

// String is topic-partition, the name of the log's directory.
func (id LogID) String() string { return id.Topic + "-" + strconv.Itoa(int(id.Partition)) }

func logID(name string) LogID {
	at := strings.LastIndexByte(name, '-')
	if at < 0 {
		return LogID{Topic: name}
	}
	partition, _ := strconv.ParseInt(name[at+1:], 10, 32)
	return LogID{Topic: name[:at], Partition: int32(partition)}
}

// LogEntry is a log of a manager, in Logs.
type LogEntry struct {
	LogID
	// Dir is the log's own directory.
	Dir string
	// TopicID as Kafka writes it, empty without one.
	TopicID string
	// Unmanaged: the topic has no configuration, so retention and compaction skip it.
	Unmanaged bool
	// Failed: it could not be loaded. Report says why.
	Failed bool
}

// Logs returns all logs, sorted.
func (m *Manager) Logs() ([]LogEntry, error) {
	told, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_manager_list(m.c, buf, size, needed, err)
	})
	if err != nil {
		return nil, err
	}
	rows := lines(told)
	all := slices.Grow([]LogEntry(nil), len(rows))
	for _, line := range rows {
		var of [4]string
		copy(of[:], fields(line))
		all = append(all, LogEntry{
			LogID: logID(of[0]), Dir: of[1], TopicID: of[2],
			Unmanaged: strings.Contains(of[3], "unmanaged"), Failed: strings.Contains(of[3], "failed"),
		})
	}
	return all, nil
}

// Finding is an entry of the load report.
type Finding struct {
	// Kind is recovered, repaired, ignored, config or failed.
	Kind string
	// Dir is the directory concerned.
	Dir string
	// Log is topic-partition, empty if none is concerned.
	Log string
	// Status is the name of a status, or empty.
	Status string
	// Text describes the finding.
	Text string
}

// Report returns the load report: what Open found and repaired.
func (m *Manager) Report() ([]Finding, error) {
	told, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_manager_report(m.c, buf, size, needed, err)
	})
	if err != nil {
		return nil, err
	}
	return findings(told), nil
}

func findings(report string) []Finding {
	var all []Finding
	for _, line := range lines(report) {
		of := append(fields(line), "", "", "", "", "")
		all = append(all, Finding{of[0], of[1], of[2], strings.TrimPrefix(of[3], "KLOG_ERR_"), of[4]})
	}
	return all
}

// Info holds a manager's statistics.
type Info struct {
	Logs                    uint64
	SegmentsRecovered       uint64
	BytesTruncated          uint64
	IndexesRebuilt          uint64
	DirsOnline, DirsOffline uint32
	OpenHandles             uint64 // of this process, of every kind and manager, except those that log warnings
	PinnedBytes             uint64 // that each Fetch of this manager's logs holds
}

// Info returns the manager's statistics, including the work done by recovery.
func (m *Manager) Info() (Info, error) {
	c := C.klog_manager_info{struct_size: C.sizeof_klog_manager_info}
	err := cError()
	status := C.klog_manager_get_info(m.c, &c, &err)
	return Info{
		Logs: uint64(c.logs), SegmentsRecovered: uint64(c.segments_recovered),
		BytesTruncated: uint64(c.bytes_truncated), IndexesRebuilt: uint64(c.indexes_rebuilt),
		DirsOnline: uint32(c.dirs_online), DirsOffline: uint32(c.dirs_offline), OpenHandles: withoutWarningStreams(uint64(c.open_handles)),
		PinnedBytes: uint64(c.pinned_bytes),
	}, newError(status, &err)
}

// Dir is a log directory. Offline is nil, or the error that took it offline.
type Dir struct {
	Path    string
	Offline error
}

// Dirs returns the log directories. Log.Move and Resolve take an index into this list.
func (m *Manager) Dirs() ([]Dir, error) {
	var dirs []Dir
	for {
		var state C.klog_status
		path, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
			return C.klog_manager_dir_info(m.c, C.uint32_t(len(dirs)), buf, size, needed, &state, err)
		})
		if e, is := err.(*Error); is && e.Status == statusEnd {
			return dirs, nil
		}
		if err != nil {
			return nil, err
		}
		dir := Dir{Path: path}
		if state != C.KLOG_OK {
			dir.Offline = Status(state)
		}
		dirs = append(dirs, dir)
	}
}

// DirID returns the id of the directory at an index of Dirs: the directory.id of its meta.properties. It returns nil if
// the directory has none (WriteMeta assigns one), or if that file could not be read. An index outside Dirs returns
// ErrLogDirNotFound.
func (m *Manager) DirID(dir int) (*[16]byte, error) {
	var id [16]byte
	err := cError()
	index := C.uint32_t(min(uint64(dir), math.MaxUint32))
	status := C.klog_manager_dir_id(m.c, index, (*C.uint8_t)(&id[0]), &err)
	if status == C.KLOG_ERR_END {
		failed := statusError(C.KLOG_ERR_LOG_DIR_NOT_FOUND).(*Error)
		failed.Msg = "no log directory has the index " + strconv.Itoa(dir)
		return nil, failed
	}
	if status != C.KLOG_OK || id == [16]byte{} {
		return nil, newError(status, &err)
	}
	return &id, nil
}

// Refresh updates a read-only manager with the owner's changes. Deleted logs then return ErrUnknownTopicOrPartition.
func (m *Manager) Refresh() error {
	defer m.truncations.Add(1)
	err := cError()
	return newError(C.klog_manager_refresh(m.c, C.klog_log{}, &err), &err)
}

// SetConfig atomically changes dynamic broker keys.
func (m *Manager) SetConfig(changes Config) error {
	config, failed := cConfig(C.KLOG_CONFIG_BROKER, changes)
	if failed != nil {
		return failed
	}
	defer C.klog_config_close(config)
	defer m.configVersion.Add(1)
	err := cError()
	return newError(C.klog_manager_set_config(m.c, config, &err), &err)
}

// Flush syncs every log to disk.
func (m *Manager) Flush() error {
	err := cError()
	return newError(C.klog_flush_all(m.c, 0, &err), &err)
}

// Checkpoint writes the recovery points, log starts and high watermarks of all directories now.
func (m *Manager) Checkpoint() error {
	err := cError()
	return newError(C.klog_checkpoint(m.c, C.KLOG_CHECKPOINT_RECOVERY_POINT|C.KLOG_CHECKPOINT_LOG_START, &err), &err)
}

// Tick runs the background tasks that are due (retention, compaction, flushes, checkpoints, file removal) and returns
// when the next is due. With Options.Clock it first sets the clock to now; otherwise now is ignored.
//
// A later append can make a flush due before that time, so call Tick at least once a second, or as often as flush.ms.
func (m *Manager) Tick(now time.Time) (next time.Time, failed error) {
	result := C.klog_tick_result{struct_size: C.sizeof_klog_tick_result}
	err := cError()
	at := C.int64_t(-1)
	if m.manualClock && !now.IsZero() {
		at = C.int64_t(now.UnixMilli())
	}
	if status := C.klog_tick(m.c, at, 0, &result, &err); status != C.KLOG_OK {
		return time.Time{}, newError(status, &err)
	}
	return time.UnixMilli(int64(result.next_due_ms)), nil
}

// Retry reloads a log that failed to load, after the cause has been fixed.
func (m *Manager) Retry(id LogID) error {
	at, size := chars(id.Topic)
	err := cError()
	return newError(C.klog_log_retry(m.c, at, size, C.int32_t(id.Partition), &err), &err)
}

// Resolve drops one of the copies of a partition that was found in several directories: the one in directory dropDir.
func (m *Manager) Resolve(id LogID, dropDir int) error {
	at, size := chars(id.Topic)
	err := cError()
	return newError(C.klog_manager_resolve(m.c, at, size, C.int32_t(id.Partition), C.uint32_t(dropDir), &err), &err)
}

// Promote promotes the future log of an unfinished move whose source is lost. It may lack the most recent records.
func (m *Manager) Promote(id LogID) error {
	at, size := chars(id.Topic)
	err := cError()
	return newError(C.klog_log_promote(m.c, at, size, C.int32_t(id.Partition), &err), &err)
}

// WriteMeta writes meta.properties for the directory at an index of Dirs, so that a broker of that cluster accepts it.
// The library never writes this file otherwise. directoryID defaults to a random id. A matching file is left
// unchanged. It returns ErrInvalidArgument if the file differs, or another directory belongs to a different cluster or
// node.
func (m *Manager) WriteMeta(dir int, clusterID string, nodeID int32, directoryID *[16]byte) error {
	at, size := chars(clusterID)
	if at == nil {
		at = first([]byte{})
	}
	var id *C.uint8_t
	if directoryID != nil {
		id = (*C.uint8_t)(&directoryID[0])
	}
	err := cError()
	return newError(C.klog_meta_create(m.c, C.uint32_t(dir), at, size, C.int32_t(nodeID), id, &err), &err)
}
