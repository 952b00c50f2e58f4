package klog_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	klog "klog/bindings/go"
)

var (
	// With a second option, a small append does not join a shared write. It appends at once, and shares only the flush.
	synced    = &klog.AppendOptions{Durability: klog.Fsync, Compression: klog.CompressionNone}
	oneRecord = []klog.Record{record("k", "v")}
)

// inParallel starts count calls. wait returns their errors.
func inParallel(count int, call func(n int) error) (wait func() []error) {
	var ended sync.WaitGroup
	failures := make([]error, count)
	ended.Add(count)
	for n := range count {
		go func() {
			defer ended.Done()
			failures[n] = call(n)
		}()
	}
	return func() []error {
		ended.Wait()
		return failures
	}
}

func syncCount(t *testing.T, manager *klog.Manager) uint64 {
	all := must[[]klog.Metric](t)(manager.Metrics())
	at := slices.IndexFunc(all, func(m klog.Metric) bool { return m.Name == "kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs" })
	return all[at].Value
}

// durableIn checks that the result of an append is below the log's recovery point.
func durableIn(log *klog.Log) func(klog.AppendResult, error) error {
	return func(result klog.AppendResult, err error) error {
		if err != nil {
			return err
		}
		info, err := log.Info()
		if err == nil && (result.LastOffset < 0 || info.RecoveryPoint <= result.LastOffset) {
			return fmt.Errorf("offset %d was acknowledged at the recovery point %d", result.LastOffset, info.RecoveryPoint)
		}
		return err
	}
}

// parkAppends starts count appends of a record to a new log. It returns when they all wait for their shared flush.
func parkAppends(t *testing.T, log *klog.Log, count int, call func(n int) error) (finish func() []error) {
	must[klog.AppendResult](t)(log.Append(oneRecord, synced))
	release := klog.HoldFlushes(log)
	wait := inParallel(count, call)
	reach(t, func() bool { return must[int64](t)(log.EndOffset()) == int64(1+count) })
	return func() []error {
		release()
		return wait()
	}
}

func TestParkedAppendsShareASyncAndHoldNoThreads(t *testing.T) {
	const count = 1000
	manager := opened(t, nil)
	log := logOf(t, manager, nil)
	table := must[*klog.Table](t)(manager.Table(ctx, "orders", 0, nil))
	encoded := encodedInStruct(t)
	offsets := make([]int64, count)
	finish := parkAppends(t, log, count, func(n int) (err error) {
		var result klog.AppendResult
		switch n % 4 {
		case 0:
			result, err = log.Append(oneRecord, synced)
		case 1:
			var batch klog.Batch
			batch.Add(&oneRecord[0])
			result, err = log.AppendBatch(&batch, synced)
		case 2:
			result, err = log.AppendRaw(encoded, synced)
		case 3:
			key := strconv.Itoa(n)
			result, err = table.AppendIf(log, []byte(key), klog.KeyAbsent, []klog.Record{record(key, "v")}, synced)
		}
		if err == nil && (result.Records != 1 || result.Bytes == 0 || result.FirstOffset != result.LastOffset) {
			return fmt.Errorf("the result is %+v", result)
		}
		offsets[n] = result.LastOffset
		return durableIn(log)(result, err)
	})
	// A goroutine holds a thread only while it is in the library.
	stacks := make([]byte, 8<<20)
	reach(t, func() bool {
		all := string(stacks[:runtime.Stack(stacks, true)])
		return strings.Count(all, ".flushTogether(") == count && !strings.Contains(all, "_Cfunc_klog_flush")
	})
	syncs := syncCount(t, manager)
	expectError(t, errors.Join(finish()...), nil)
	expectEqual(t, syncCount(t, manager)-syncs, 1)
	slices.Sort(offsets)
	expectEqual(t, len(slices.Compact(offsets)), count)
}

func TestALoneAppenderSyncsOncePerAppend(t *testing.T) {
	manager := opened(t, nil)
	log := logOf(t, manager, nil)
	must[klog.AppendResult](t)(log.Append(oneRecord, synced))
	syncs := syncCount(t, manager)
	var batch klog.Batch
	batch.Add(&oneRecord[0])
	allocations := testing.AllocsPerRun(39, func() { must[klog.AppendResult](t)(log.AppendBatch(&batch, synced)) })
	expectEqual(t, syncCount(t, manager)-syncs, 40)
	expectEqual(t, allocations, 0)
}

func TestADuplicateWaitsForTheSyncOfItsOriginal(t *testing.T) {
	log := created(t, nil)
	must[klog.AppendResult](t)(log.Append(oneRecord, synced))
	producer := &klog.Producer{ID: 7}
	original := must[klog.AppendResult](t)(log.Append(oneRecord, &klog.AppendOptions{Producer: producer}))
	klog.HoldFlushes(log)()
	duplicate, err := log.Append(oneRecord, &klog.AppendOptions{Producer: producer, Durability: klog.Fsync})
	expectError(t, durableIn(log)(duplicate, err), nil)
	expectEqual(t, duplicate.LastOffset, original.LastOffset)
}

func TestAnAppendThatStoresNothingDoesNotWaitForASharedFlush(t *testing.T) {
	log := created(t, klog.Config{"cleanup.policy": "compact"})
	must[klog.AppendResult](t)(log.Append(oneRecord, synced))
	defer klog.HoldFlushes(log)()
	expectEqual(t, must[klog.AppendResult](t)(log.Append(nil, synced)).LastOffset, -1)
	result, err := log.Append([]klog.Record{oneRecord[0], {}}, synced)
	expectError(t, err, klog.ErrInvalidRecord)
	expectEqual(t, result, klog.AppendResult{FirstOffset: -1, LastOffset: -1})
	expectEqual(t, err.(*klog.Error).Refused[0].Index, 1)
	_, err = log.Append(oneRecord, &klog.AppendOptions{Durability: klog.Fsync, ExpectedLogEnd: new(int64)})
	expectError(t, err, klog.ErrLogEndMismatch)
	expectEqual(t, len(err.(*klog.Error).Refused), 0)
	expectError(t, log.Flush(-2), klog.ErrInvalidArgument)
}

func TestTheFirstAppendAfterAChangeOfConfigurationSyncsInTheLibrary(t *testing.T) {
	log := created(t, nil)
	defer klog.HoldFlushes(log)()
	expectError(t, durableIn(log)(log.Append(oneRecord, synced)), nil)
	expectError(t, log.AlterConfig(klog.Config{"retention.ms": "-1"}), nil)
	expectError(t, durableIn(log)(log.Append(oneRecord, synced)), nil)
}

func TestASharedFlushReachesTheHighestOffsetOfItsMembers(t *testing.T) {
	log := appendValues(t, created(t, nil), "a", "b", "c", "d", "e")
	for _, flush := range []struct {
		offsets       []int64
		recoveryPoint int64
	}{{[]int64{1, 3, 2}, 3}, {[]int64{4, -1, 4}, 5}} {
		release, before := klog.HoldFlushes(log), klog.SyncingCallers(log)
		wait := inParallel(len(flush.offsets), func(n int) error { return log.Flush(flush.offsets[n]) })
		reach(t, func() bool { return klog.SyncingCallers(log) == before+len(flush.offsets) })
		release()
		expectError(t, errors.Join(wait()...), nil)
		expectEqual(t, must[klog.LogInfo](t)(log.Info()).RecoveryPoint, flush.recoveryPoint)
	}
}

func TestEveryKindOfCloseLetsParkedAppendsSucceed(t *testing.T) {
	for kind := range 3 {
		manager := opened(t, nil)
		log := logOf(t, manager, nil)
		finish := parkAppends(t, log, 20, func(int) error { return errorOf(log.Append(oneRecord, synced)) })
		closed := started([]func() error{log.Close, manager.Close, manager.Abandon}[kind])
		reach(t, func() bool { return klog.IsClosing(log) })
		expectError(t, errors.Join(append(finish(), <-closed)...), nil)
		expectError(t, errorOf(log.Append(oneRecord, synced)), klog.ErrClosed)
	}
}

func TestParkedAppendsSurviveATruncation(t *testing.T) {
	log := created(t, nil)
	finish := parkAppends(t, log, 20, func(int) error { return errorOf(log.Append(oneRecord, synced)) })
	must[bool](t)(log.TruncateTo(10))
	expectError(t, errors.Join(finish()...), nil)
	expectEqual(t, must[klog.LogInfo](t)(log.Info()).RecoveryPoint, 10)
}

func TestTheFlushOfARecreatedLogAcknowledgesNoAppendToTheDeletedOne(t *testing.T) {
	manager := opened(t, nil)
	log := logOf(t, manager, nil)
	finish := parkAppends(t, log, 20, func(int) error { return errorOf(log.Append(oneRecord, synced)) })
	expectError(t, log.Delete(), nil)
	must[klog.AppendResult](t)(logOf(t, manager, nil).Append(oneRecord, synced))
	for _, err := range finish() {
		expectError(t, err, klog.ErrUnknownTopicOrPartition)
	}
}

// The library fails a sync if the segment is no longer at its path.
func TestAFailedSyncFailsEveryParkedAppendAsItFailsALoneOne(t *testing.T) {
	failing := func() (log *klog.Log, lose func()) {
		dir := t.TempDir()
		manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{NoBackground: true}))
		t.Cleanup(func() { _ = manager.Abandon() })
		return logOf(t, manager, nil), func() { expectError(t, os.RemoveAll(filepath.Join(dir, "orders-0")), nil) }
	}
	lone, lose := failing()
	must[klog.AppendResult](t)(lone.Append(oneRecord, synced))
	lose()
	expected, isError := errorOf(lone.Append(oneRecord, synced)).(*klog.Error)
	expectTrue(t, isError && expected.DirOffline, expected)

	log, lose := failing()
	results := make([]klog.AppendResult, 20)
	finish := parkAppends(t, log, len(results), func(n int) (err error) {
		results[n], err = log.Append(oneRecord, synced)
		return err
	})
	lose()
	ownErrors := 0
	for n, err := range finish() {
		failed, isError := err.(*klog.Error)
		expectTrue(t, isError && failed.DirOffline && failed.Kafka == expected.Kafka && !failed.Retriable, err)
		expectEqual(t, results[n], klog.AppendResult{FirstOffset: -1, LastOffset: -1})
		if failed.Status == expected.Status {
			ownErrors++
		}
	}
	// The others find the directory offline.
	expectTrue(t, ownErrors >= 1, ownErrors)
}

func TestARetriableFailureOfASharedFlushDoesNotInviteASecondAppend(t *testing.T) {
	failed := klog.AfterAppend(withStatus(klog.StatusError, klog.ErrNoFiles)).(*klog.Error)
	expectEqual(t, failed.Status, klog.ErrKafkaStorage)
	expectEqual(t, failed.Retriable, false)
}

func TestEachOfABurstOfSyncedCallsIsDurable(t *testing.T) {
	manager := opened(t, nil)
	for n, config := range []klog.Config{nil, {"flush.messages": "1"}, {"segment.bytes": "1048576"}} {
		log := must[*klog.Log](t)(manager.Log(fmt.Sprint("topic", n), 0, &klog.LogOptions{Create: true, Config: config}))
		records := []klog.Record{{Value: make([]byte, 4000)}}
		wait := inParallel(1000, func(n int) error {
			if n%3 == 0 {
				result, err := log.Append(records, nil)
				return durableIn(log)(result, errors.Join(err, log.Flush([]int64{-1, result.LastOffset + 1}[n%2])))
			}
			return durableIn(log)(log.Append(records, synced))
		})
		expectError(t, errors.Join(wait()...), nil)
	}
}
