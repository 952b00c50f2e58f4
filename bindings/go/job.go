package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"context"
	"math"
	"time"
)

// JobProgress says how far Verify or Backup is, in bytes of segment files.
type JobProgress struct {
	// BytesTotal is the size of the source at the start.
	BytesTotal uint64
	// BytesRead reaches about BytesTotal in Verify. Backup reads both sides, partly more than once.
	BytesRead uint64
	// BytesWritten counts what the target of Backup lacked.
	BytesWritten uint64
}

// Verify checks every file of a log directory, which may be open. If any is corrupt, it returns ErrCorruptMessage
// together with all findings. progress may be nil; it is called periodically and at the end, in the caller's goroutine.
func Verify(ctx context.Context, dir string, progress func(JobProgress)) ([]Finding, error) {
	at, size := chars(dir)
	return runJob(ctx, progress, func(job *C.klog_job, err *C.klog_error) C.klog_status {
		return C.klog_verify_start(at, size, job, err)
	})
}

// Backup copies a log directory, which may be open, to target, or brings an earlier backup there up to date. Without an
// error, target holds at least the records appended before the call. A log in target that holds other records is left
// unchanged, and is an error. The next backup completes a cancelled one. progress is as in Verify.
func Backup(ctx context.Context, dir, target string, progress func(JobProgress)) ([]Finding, error) {
	return BackupWith(ctx, dir, target, BackupOptions{}, progress)
}

// BackupOptions says what a backup may destroy in its target. The zero value only follows the source's retention and
// compaction.
type BackupOptions struct {
	// Overwrite replaces a log that is another log of the same name, or that holds records which the source lacks.
	// It also discards the offsets that consumers have committed in the target.
	Overwrite bool
	// Prune removes the logs that the source does not have, if everything else succeeds.
	Prune bool
	// Keep makes target a history: its logs keep their records for this long, or KeepForever, whatever the source deletes.
	// target stores the choice. Compacted logs still follow their source. A store has no history.
	Keep time.Duration
	// Group is a consumer group for which the end of each copied log is committed in the source. A topic that lists it in
	// klog.retention.groups keeps the records that are not copied yet.
	Group string
}

// KeepForever is the BackupOptions.Keep of a history that deletes nothing.
const KeepForever time.Duration = math.MaxInt64

func (o BackupOptions) flags() C.uint32_t {
	return flagIf(o.Overwrite, C.KLOG_BACKUP_OVERWRITE) | flagIf(o.Prune, C.KLOG_BACKUP_PRUNE)
}

// BackupWith is Backup with options. The findings name each log that only target has: as "ignored", or as "repaired" if
// it was pruned.
func BackupWith(ctx context.Context, dir, target string, options BackupOptions, progress func(JobProgress)) ([]Finding, error) {
	at, size := chars(dir)
	targetAt, targetSize := chars(target)
	groupAt, groupSize := chars(options.Group)
	keepMS := C.int64_t(options.Keep.Milliseconds())
	if options.Keep == KeepForever {
		keepMS = -1
	} else if options.Keep != 0 && keepMS <= 0 {
		return nil, invalidArgument("BackupOptions.Keep must be at least a millisecond")
	}
	return runJob(ctx, progress, func(job *C.klog_job, err *C.klog_error) C.klog_status {
		return C.klog_backup_start_keeping(at, size, targetAt, targetSize, options.flags(), keepMS, groupAt, groupSize, job, err)
	})
}

func runJob(ctx context.Context, progress func(JobProgress), start func(*C.klog_job, *C.klog_error) C.klog_status) ([]Finding, error) {
	if ctx.Err() != nil {
		return nil, cancelled(ctx)
	}
	var job C.klog_job
	err := cError()
	if status := start(&job, &err); status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	defer C.klog_job_close(job)
	for ctx.Err() == nil {
		now := C.klog_job_progress{struct_size: C.sizeof_klog_job_progress}
		status := C.klog_job_wait(job, sleepMS, &now, &err)
		if progress != nil {
			progress(JobProgress{uint64(now.bytes_total), uint64(now.bytes_read), uint64(now.bytes_written)})
		}
		if status != C.KLOG_ERR_TIMED_OUT {
			report, failed := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
				return C.klog_job_report(job, buf, size, needed, err)
			})
			return findings(report), cmp.Or(newError(status, &err), failed)
		}
	}
	return nil, cancelled(ctx)
}
