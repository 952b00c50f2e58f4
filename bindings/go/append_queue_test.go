package klog_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	klog "klog/bindings/go"
)

var onlySynced = &klog.AppendOptions{Durability: klog.Fsync}

// queueAppends starts count calls. It returns when they have all joined one shared write.
func queueAppends(t *testing.T, log *klog.Log, count int, call func(n int) error) (finish func() []error) {
	must[klog.AppendResult](t)(log.Append(oneRecord, onlySynced))
	release := klog.HoldFlushes(log)
	wait := inParallel(count, call)
	reach(t, func() bool { return klog.QueuedAppends(log) == count })
	return func() []error {
		release()
		return wait()
	}
}

// valuesByOffset returns all values of a log, from its start.
func valuesByOffset(t *testing.T, log *klog.Log) (values []string) {
	for record, err := range log.Records(ctx, klog.FromEarliest) {
		expectError(t, err, nil)
		values = append(values, string(record.Value))
	}
	return values
}

func TestQueuedAppendsShareASyncAndStayBatchesOfTheirOwn(t *testing.T) {
	const count = 1000
	manager := opened(t, nil)
	log := logOf(t, manager, nil)
	results := make([]klog.AppendResult, count)
	finish := queueAppends(t, log, count, func(n int) (err error) {
		own := record("k", strconv.Itoa(n))
		if n%2 == 0 {
			results[n], err = log.Append([]klog.Record{own, own}, onlySynced)
		} else {
			var batch klog.Batch
			batch.Add(&own)
			results[n], err = log.AppendBatch(&batch, onlySynced)
		}
		return durableIn(log)(results[n], err)
	})
	syncs := syncCount(t, manager)
	expectError(t, errors.Join(finish()...), nil)
	expectEqual(t, syncCount(t, manager)-syncs, 1)
	values := valuesByOffset(t, log)
	expectEqual(t, len(values), 1+count*3/2)
	for n, result := range results {
		expectEqual(t, result.LastOffset-result.FirstOffset, int64(1-n%2))
		expectEqual(t, values[result.FirstOffset]+values[result.LastOffset], strings.Repeat(strconv.Itoa(n), 2))
	}
	// A truncation is refused inside a batch, and an append of one record is never inside one.
	must[bool](t)(log.TruncateTo(results[501].FirstOffset))
	expectEqual(t, must[int64](t)(log.EndOffset()), results[501].FirstOffset)
}

func TestARefusedMemberOfASharedWriteFailsAlone(t *testing.T) {
	manager := opened(t, nil)
	log := logOf(t, manager, klog.Config{"cleanup.policy": "compact", "max.message.bytes": "1000"})
	records := []klog.Record{record("k", "good"), {Value: []byte("no key")}, record("k", strings.Repeat("v", 2000))}
	finish := queueAppends(t, log, 30, func(n int) error {
		return durableIn(log)(log.Append(records[n%3:][:1], onlySynced))
	})
	for n, err := range finish() {
		expectError(t, err, []error{nil, klog.ErrInvalidRecord, klog.ErrMessageTooLarge}[n%3])
	}
	expectEqual(t, strings.Join(valuesByOffset(t, log), ""), "v"+strings.Repeat("good", 10))
	metrics := must[[]klog.Metric](t)(manager.Metrics())
	at := slices.IndexFunc(metrics, func(m klog.Metric) bool { return strings.Contains(m.Name, "NoKeyCompactedTopicRecords") })
	expectEqual(t, metrics[at].Value, 10)
}

func TestASharedWriteThatExceedsASegmentIsAppendedInParts(t *testing.T) {
	log := created(t, klog.Config{"internal.segment.bytes": "4000"})
	records := []klog.Record{record("k", strings.Repeat("v", 1000))}
	finish := queueAppends(t, log, 30, func(int) error { return durableIn(log)(log.Append(records, onlySynced)) })
	expectError(t, errors.Join(finish()...), nil)
	expectEqual(t, len(valuesByOffset(t, log)), 31)
}

func TestASharedWriteDeletesNoMoreUnderASmallLimitThanSingleAppends(t *testing.T) {
	manager := opened(t, &klog.Options{Config: klog.Config{"klog.dir.max.bytes": "1048576", "klog.on.full": "delete"}})
	log := logOf(t, manager, nil)
	records := []klog.Record{record("k", strings.Repeat("v", 2000))}
	for round := range 10 {
		finish := queueAppends(t, log, 100, func(int) error { return errorOf(log.Append(records, onlySynced)) })
		expectError(t, errors.Join(finish()...), nil)
		// The background thread may be deleting records, and would overtake a reader that counts them.
		info := must[klog.LogInfo](t)(log.Info())
		// queueAppends adds a record of its own.
		expectEqual(t, info.LogEndOffset, int64(101*(round+1)))
		kept := int(info.LogEndOffset - info.LogStartOffset)
		expectTrue(t, kept >= min(100*(round+1), 170), kept)
	}
}

func TestEveryKindOfCloseEndsQueuedAppends(t *testing.T) {
	for kind := range 3 {
		manager := opened(t, nil)
		log := logOf(t, manager, nil)
		finish := queueAppends(t, log, 20, func(int) error { return errorOf(log.Append(oneRecord, onlySynced)) })
		reach(t, func() bool { return klog.HasRunningAppends(log) })
		closed := started([]func() error{log.Close, manager.Close, manager.Abandon}[kind])
		reach(t, func() bool { return klog.IsClosing(log) })
		expectError(t, errors.Join(append(finish(), <-closed)...), nil)
		expectError(t, errorOf(log.Append(oneRecord, onlySynced)), klog.ErrClosed)
	}
}

func TestAFailedSyncFailsEveryQueuedAppend(t *testing.T) {
	dir := t.TempDir()
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{NoBackground: true}))
	t.Cleanup(func() { _ = manager.Abandon() })
	log := logOf(t, manager, nil)
	finish := queueAppends(t, log, 20, func(int) error {
		result, err := log.Append(oneRecord, onlySynced)
		if result != (klog.AppendResult{FirstOffset: -1, LastOffset: -1}) {
			return fmt.Errorf("the result is %+v", result)
		}
		return err
	})
	expectError(t, os.RemoveAll(filepath.Join(dir, "orders-0")), nil)
	for _, err := range finish() {
		failed, isError := err.(*klog.Error)
		expectTrue(t, isError && failed.DirOffline && !failed.Retriable, err)
	}
}

func TestEachOfABurstOfSmallSyncedAppendsIsStoredOnce(t *testing.T) {
	const goroutines, each = 200, 20
	log := created(t, klog.Config{"segment.bytes": "1048576"})
	offsets := make([]int64, goroutines*each)
	value := func(n int) string { return strconv.Itoa(n) + strings.Repeat("v", n*37%5000) }
	wait := inParallel(goroutines, func(goroutine int) error {
		for n := goroutine * each; n < (goroutine+1)*each; n++ {
			result, err := log.Append([]klog.Record{record("k", value(n))}, onlySynced)
			if err = durableIn(log)(result, err); err != nil {
				return err
			}
			offsets[n] = result.FirstOffset
		}
		return nil
	})
	expectError(t, errors.Join(wait()...), nil)
	values := valuesByOffset(t, log)
	expectEqual(t, len(values), len(offsets))
	for n, offset := range offsets {
		expectEqual(t, values[offset], value(n))
	}
}
