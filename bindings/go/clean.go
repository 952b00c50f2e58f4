package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// CleanOptions configure compaction. nil and the zero value use the configuration.
type CleanOptions struct {
	// DryRun reports what would be removed and changes nothing.
	DryRun bool
	// Roll rolls first, so that the records of the active segment are compacted too. Log.Clean only.
	Roll bool
	// FirstDirty is the start of the dirty section; nil uses the cleaner checkpoint. Log.Clean only.
	FirstDirty *int64
	// MinDirtyRatio limits Manager.Clean to logs above this ratio. The default is each log's
	// min.cleanable.dirty.ratio.
	MinDirtyRatio float64
	// MapBytes is the size of the offset map, at 24 bytes per key. The default comes from
	// log.cleaner.dedupe.buffer.size.
	MapBytes uint64
	// BytesPerSecond limits read and write throughput. The default is log.cleaner.io.max.bytes.per.second.
	BytesPerSecond uint64
	// MaxLogs limits the number of passes of Manager.Clean. The default is no limit.
	MaxLogs uint32
	// Progress, if not nil, is called every ProgressEvery (0: 100 ms) while one log is cleaned, from another goroutine, and
	// never after the call returned.
	Progress      func(CleanProgress)
	ProgressEvery time.Duration
}

// CleanResult is the result of compaction, summed over all passes.
type CleanResult struct {
	Logs              uint64
	BytesRead         uint64
	BytesWritten      uint64
	RecordsRead       uint64
	RecordsKept       uint64
	DroppedSuperseded uint64 // their key has a later record
	DroppedTombstones uint64
	DroppedNoKey      uint64
	DroppedAborted    uint64
	DroppedMarkers    uint64
	MapSlots          uint64
	MapSlotsUsed      uint64
	Elapsed           time.Duration
	Throttled         time.Duration
	FirstDirtyOffset  int64 // -1 over all logs, or if no pass has cleaned the log since the last call
}

// CleanPhase is the phase of a cleaner pass.
type CleanPhase uint32

// The phases, in their order.
const (
	CleanIdle CleanPhase = C.KLOG_CLEAN_PHASE_IDLE
	CleanMap  CleanPhase = C.KLOG_CLEAN_PHASE_MAP
	CleanCopy CleanPhase = C.KLOG_CLEAN_PHASE_COPY
	CleanSwap CleanPhase = C.KLOG_CLEAN_PHASE_SWAP
)

// String is the phase's name.
func (p CleanPhase) String() string {
	names := [...]string{"idle", "map", "copy", "swap"}
	if int(p) >= len(names) {
		return "?"
	}
	return names[p]
}

// CleanProgress is the progress of a cleaner pass.
type CleanProgress struct {
	Phase            CleanPhase
	BytesDone        uint64 // in this phase
	BytesTotal       uint64
	FirstDirtyOffset int64
	EndOffset        int64
	Started          time.Time
}

// Clean compacts all managed logs that are dirty enough, dirtiest first. It stops soon after ctx is done and keeps
// completed work.
func (m *Manager) Clean(ctx context.Context, opts *CleanOptions) (CleanResult, error) {
	return clean(ctx, m, C.klog_log{}, opts)
}

// Clean compacts this log in one pass, whatever its dirty ratio. It stops soon after ctx is done and keeps completed
// work.
func (l *Log) Clean(ctx context.Context, opts *CleanOptions) (CleanResult, error) {
	defer runtime.KeepAlive(l)
	if opts != nil && opts.Progress != nil {
		defer l.tellProgress(opts)()
	}
	result, err := clean(ctx, l.manager, l.c, opts)
	return result, l.named(err)
}

func clean(ctx context.Context, m *Manager, only C.klog_log, opts *CleanOptions) (CleanResult, error) {
	with := C.klog_clean_options{struct_size: C.sizeof_klog_clean_options}
	if opts != nil {
		with.min_dirty_ratio = C.double(opts.MinDirtyRatio)
		with.map_bytes = C.uint64_t(opts.MapBytes)
		with.io_bytes_per_second = C.uint64_t(opts.BytesPerSecond)
		with.max_logs = C.uint32_t(opts.MaxLogs)
		if opts.DryRun {
			with.flags |= C.KLOG_DRY_RUN
		}
		if opts.Roll {
			with.flags |= C.KLOG_CLEAN_ROLL
		}
		if opts.FirstDirty != nil {
			with.flags |= C.KLOG_CLEAN_HAS_FIRST_DIRTY
			with.first_dirty_offset = C.int64_t(*opts.FirstDirty)
		}
	}
	c := C.klog_clean_result{struct_size: C.sizeof_klog_clean_result}
	err := cancellable(ctx, func(token C.klog_cancel, err *C.klog_error) C.klog_status {
		with.cancel = token
		return C.klog_clean(m.c, only, &with, &c, err)
	})
	return CleanResult{
		Logs: uint64(c.logs_cleaned), BytesRead: uint64(c.bytes_read), BytesWritten: uint64(c.bytes_written),
		RecordsRead: uint64(c.records_read), RecordsKept: uint64(c.records_kept),
		DroppedSuperseded: uint64(c.dropped_superseded), DroppedTombstones: uint64(c.dropped_tombstones),
		DroppedNoKey: uint64(c.dropped_no_key), DroppedAborted: uint64(c.dropped_aborted),
		DroppedMarkers: uint64(c.dropped_markers), MapSlots: uint64(c.map_slots), MapSlotsUsed: uint64(c.map_slots_used),
		Elapsed:          time.Duration(c.elapsed_ms) * time.Millisecond,
		Throttled:        time.Duration(c.throttled_ms) * time.Millisecond,
		FirstDirtyOffset: int64(c.first_dirty_offset),
	}, err
}

// tellProgress calls opts.Progress now and then, until the function that it gives has returned.
func (l *Log) tellProgress(opts *CleanOptions) (end func()) {
	every := opts.ProgressEvery
	if every <= 0 {
		every = 100 * time.Millisecond
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-stop:
				return
			case <-ticker.C:
				if progress, err := l.CleanProgress(); err == nil && progress.Phase != CleanIdle {
					opts.Progress(progress)
				}
			}
		}
	}()
	return func() {
		close(stop)
		<-done
	}
}

// CleanProgress returns the progress of the pass on this log. The phase is CleanIdle if none is running.
func (l *Log) CleanProgress() (CleanProgress, error) {
	defer runtime.KeepAlive(l)
	c := C.klog_clean_progress{struct_size: C.sizeof_klog_clean_progress}
	err := cError()
	if status := C.klog_clean_get_progress(l.c, &c, &err); status != C.KLOG_OK {
		return CleanProgress{}, l.failed(status, &err)
	}
	return CleanProgress{
		CleanPhase(c.phase), uint64(c.bytes_done), uint64(c.bytes_total), int64(c.first_dirty_offset), int64(c.end_offset),
		time.UnixMilli(int64(c.started_ms)),
	}, nil
}

// PauseCleaning pauses compaction and retention of the log, and aborts and waits for a running pass. Each call needs a
// ResumeCleaning. Pauses end when the log is deleted or the manager is closed. Log.Retain ignores them.
func (l *Log) PauseCleaning() error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_clean_pause(l.c, &err), &err)
}

// ResumeCleaning undoes one PauseCleaning.
func (l *Log) ResumeCleaning() error {
	defer runtime.KeepAlive(l)
	err := cError()
	return l.failed(C.klog_clean_resume(l.c, &err), &err)
}

// awaitPause is how long AwaitCleaned pauses between two looks: a wait in the library would hold a thread, and threads are
// few where goroutines are many.
const awaitPause = 20 * time.Millisecond

// AwaitCleaned waits until the log is compacted up to an offset.
func (l *Log) AwaitCleaned(ctx context.Context, offset int64) error {
	defer runtime.KeepAlive(l)
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return l.named(cancelled(ctx))
		case <-pause.C:
		}
		err := cError()
		failed := l.failed(C.klog_clean_await(l.c, C.int64_t(offset), 0, C.klog_cancel{}, &err), &err)
		if !errors.Is(failed, ErrTimedOut) {
			return failed
		}
		pause.Reset(awaitPause)
	}
}
