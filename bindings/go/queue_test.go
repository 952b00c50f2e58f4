package klog_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func expectError(t *testing.T, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Fatalf("got %v, expected %v", err, expected)
	}
}

func expectEqual[T comparable](t *testing.T, got, expected T) {
	t.Helper()
	if got != expected {
		t.Fatalf("got %v, expected %v", got, expected)
	}
}

func appendValues(t *testing.T, log *klog.Log, values ...string) *klog.Log {
	for _, value := range values {
		must[int64](t)(log.AppendOne([]byte("k"), []byte(value), time.Time{}))
	}
	return log
}

func openedAt(t *testing.T, dir string, readOnly bool) *klog.Log {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{ReadOnly: readOnly, NoBackground: true}))
	log := must[*klog.Log](t)(manager.Log("orders", 0, &klog.LogOptions{Create: !readOnly}))
	t.Cleanup(func() { expectError(t, errors.Join(log.Close(), manager.Close()), nil) })
	return log
}

func TestTicketsKeepTheirResultsAfterEveryKindOfClose(t *testing.T) {
	for kind, queuedError := range []error{nil, nil, klog.ErrClosed, klog.ErrClosed} {
		manager := opened(t, nil)
		appender := slow(t, logOf(t, manager, klog.Config{"cleanup.policy": "compact"}), 0)
		invalid := must[klog.Ticket](t)(appender.Add(ctx, klog.Record{}))
		written := must[klog.Ticket](t)(appender.Add(ctx, record("k", "v")))
		expectError(t, appender.Flush(ctx), klog.ErrInvalidRecord)
		queued := must[klog.Ticket](t)(appender.Add(ctx, record("k", "v")))
		expectError(t, []func() error{appender.Close, manager.Close, appender.Discard, manager.Abandon}[kind](), nil)
		expectEqual(t, must[klog.AppendResult](t)(written.Wait(ctx)).FirstOffset, 0)
		_, err := invalid.Wait(ctx)
		expectError(t, err, klog.ErrInvalidRecord)
		_, err = queued.Wait(ctx)
		expectError(t, err, queuedError)
	}
}

func TestBufferedRecordsAreNotDeliveredAfterCancellationOrClose(t *testing.T) {
	manager := opened(t, nil)
	log := appendValues(t, logOf(t, manager, nil), "a", "b", "c")
	var cancelled []bool
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, err := range log.Follow(following, 0) {
		cancelled = append(cancelled, errors.Is(err, context.Canceled))
		cancel()
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	for _, err := range log.Batches(reading, 0, nil) {
		cancelled = append(cancelled, errors.Is(err, context.Canceled))
		stop()
	}
	expectEqual(t, fmt.Sprint(cancelled), "[false true false true]")
	for kind := range 2 {
		cursor := must[*klog.Cursor](t)(log.Cursor(0, nil))
		must[*klog.Record](t)(cursor.Next(ctx))
		expectError(t, []func() error{cursor.Close, manager.Close}[kind](), nil)
		_, err := cursor.Next(ctx)
		expectError(t, err, klog.ErrClosed)
	}
}

func TestConfigKeysHoldValuesWithoutLabels(t *testing.T) {
	keys := must[[]klog.ConfigKey](t)(klog.ConfigKeys())
	key := keys[slices.IndexFunc(keys, func(key klog.ConfigKey) bool { return key.Name == "segment.bytes" })]
	expectEqual(t, fmt.Sprint(key), "{segment.bytes INT 1073741824 at least 1048576 Bytes at which a segment is full.}")
}

func TestOwnedAndSingleRecords(t *testing.T) {
	log := created(t, klog.Config{"cleanup.policy": "compact"})
	expectEqual(t, must[*klog.Record](t)(log.Last(klog.LogEnd)), nil)
	must[int64](t)(appendValues(t, log, "a", "b", "c").DeleteRecords(1))
	var kept []klog.Record
	for record, err := range log.OwnedRecords(ctx, klog.FromEarliest, nil) {
		kept = append(kept, must[klog.Record](t)(record, err))
	}
	appendValues(t, log, "d")
	kept = append(kept, *must[*klog.Record](t)(log.Last(klog.LogEnd)), *must[*klog.Record](t)(log.Get(2, klog.LogEnd)))
	expectEqual(t, string(slices.Concat(kept[0].Value, kept[1].Value, kept[2].Value, kept[3].Value)), "bcdc")
	must[int64](t)(log.Roll())
	must[klog.CleanResult](t)(log.Clean(ctx, nil))
	expectEqual(t, must[*klog.Record](t)(log.Get(2, klog.LogEnd)), nil)
	_, err := log.Get(0, klog.LogEnd)
	expectError(t, err, klog.ErrOffsetOutOfRange)
}

func TestAGroupResumes(t *testing.T) {
	manager := opened(t, nil)
	log := appendValues(t, logOf(t, manager, nil), "a", "b", "c")
	expectError(t, errors.Join(log.CommitOffset("a\tb", 2, klog.Fsync), log.CommitOffset("-", 1, klog.PageCache)), nil)
	expectError(t, log.CommitOffset("", 1, klog.PageCache), klog.ErrInvalidArgument)
	cursor := must[*klog.Cursor](t)(log.Resume("a\tb", klog.ResetError, nil))
	defer cursor.Close()
	expectEqual(t, cursor.Offset(), 2)
	expectError(t, cursor.SeekTo(klog.FromLatest), nil)
	expectEqual(t, cursor.Offset(), 3)
	expectEqual(t, fmt.Sprint(must[[]klog.GroupOffset](t)(manager.GroupOffsets())), "[{- orders-0 1 3} {a\tb orders-0 2 3}]")
	expectEqual(t, must[int64](t)(log.CommittedOffset("-")), 1)
	expectError(t, log.DeleteOffset("-"), nil)
	expectEqual(t, must[int64](t)(log.CommittedOffset("-")), -1)
	_, err := log.Resume("-", klog.ResetError, nil)
	expectError(t, err, klog.ErrOffsetOutOfRange)
	expectEqual(t, must[int32](t)(klog.PartitionForKey([]byte("abc"), 1000)), 107)
}

func TestLossAndLagAreNumbers(t *testing.T) {
	manager := opened(t, nil)
	log := appendValues(t, logOf(t, manager, nil), "a", "b", "c", "d")
	expectError(t, errors.Join(log.CommitOffset("a\tb", 1, klog.PageCache), log.CommitOffset("-", 4, klog.PageCache)), nil)
	var lags []string
	for _, sample := range must[[]klog.MetricSample](t)(manager.MetricSamples()) {
		if sample.Name == "klog:type=Group,name=Lag" {
			lags = append(lags, fmt.Sprint(sample.Labels, sample.Value))
		}
	}
	expectEqual(t, fmt.Sprint(lags), "[map[group:- partition:0 topic:orders] 0 map[group:a\tb partition:0 topic:orders] 3]")
	must[int64](t)(log.DeleteRecords(3))
	cursor := must[*klog.Cursor](t)(log.Resume("a\tb", klog.ResetEarliest, nil))
	defer cursor.Close()
	expectEqual(t, cursor.Skipped(), 2)
}

func TestAReadOnlyLogIsFollowedWithoutRefresh(t *testing.T) {
	dir := t.TempDir()
	owner := appendValues(t, openedAt(t, dir, false), "0")
	seen := ""
	for record, err := range openedAt(t, dir, true).Follow(within(t), klog.FromEarliest) {
		if seen += string(must[klog.Record](t)(record, err).Value); len(seen) == 6 {
			break
		}
		appendValues(t, owner, fmt.Sprint(len(seen)))
	}
	expectEqual(t, seen, "012345")
}

func TestBackupOverwritesAndPrunesOnRequest(t *testing.T) {
	dir, other, target := t.TempDir(), t.TempDir(), t.TempDir()
	appendValues(t, openedAt(t, dir, false), "a")
	appendValues(t, openedAt(t, other, false), "b")
	must[[]klog.Finding](t)(klog.Backup(ctx, other, target, nil))
	deleted := filepath.Join(target, "deleted-0")
	expectError(t, os.Mkdir(deleted, 0o755), nil)
	_, err := klog.Backup(ctx, dir, target, nil)
	expectError(t, err, klog.ErrInvalidArgument)
	must[[]klog.Finding](t)(klog.BackupWith(ctx, dir, target, klog.BackupOptions{Overwrite: true}, nil))
	must[os.FileInfo](t)(os.Stat(deleted))
	must[[]klog.Finding](t)(klog.BackupWith(ctx, dir, target, klog.BackupOptions{Prune: true}, nil))
	_, err = os.Stat(deleted)
	expectError(t, err, os.ErrNotExist)
}

func TestBackupVerifyAndResumingAfterCorruption(t *testing.T) {
	dir, target := t.TempDir(), t.TempDir()
	log := appendValues(t, openedAt(t, dir, false), "a", "b", "c")
	var last klog.JobProgress
	must[[]klog.Finding](t)(klog.Backup(ctx, dir, target, func(now klog.JobProgress) { last = now }))
	expectEqual(t, [2]uint64{last.BytesTotal, last.BytesWritten}, [2]uint64{210, 210})
	must[[]klog.Finding](t)(klog.Verify(ctx, target, nil))
	done, cancel := context.WithCancel(ctx)
	cancel()
	_, err := klog.Verify(done, dir, nil)
	expectError(t, err, context.Canceled)

	segment := filepath.Join(dir, "orders-0", "00000000000000000000.log")
	bytes := must[[]byte](t)(os.ReadFile(segment))
	bytes[70+8] ^= 0x40 // the length of the second batch
	expectError(t, os.WriteFile(segment, bytes, 0o644), nil)
	found, err := klog.Verify(ctx, dir, nil)
	expectError(t, err, klog.ErrCorruptMessage)
	expectEqual(t, slices.ContainsFunc(found, func(f klog.Finding) bool { return f.Kind == "failed" }), true)
	_, err = log.ReadRaw(ctx, 1, make([]byte, 1024), nil)
	expectEqual(t, err.(*klog.Error).ResumeOffset, 2)
}
