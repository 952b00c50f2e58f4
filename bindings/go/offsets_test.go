package klog_test

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// appendInTransaction appends two records of producer 7 in its epoch 3.
func appendInTransaction(t *testing.T, log *klog.Log) {
	t.Helper()
	opts := &klog.AppendOptions{Producer: &klog.Producer{ID: 7, Epoch: 3, Transactional: true}}
	must[klog.AppendResult](t)(log.Append([]klog.Record{record("k", "x"), record("k", "y")}, opts))
}

func TestProducerReturnsTheStateAndTheOpenTransaction(t *testing.T) {
	// The clock stands still, so that the marker's timestamp is also the time of its append.
	manager := opened(t, &klog.Options{Clock: time.UnixMilli(t0 + 5)})
	log := appendValues(t, logOf(t, manager, nil), "a", "b", "c", "d")
	appendInTransaction(t, log)
	expected := klog.ProducerState{
		Epoch: 3, LastSequence: 1, LastOffset: 5, LastTimestamp: time.UnixMilli(t0), CoordinatorEpoch: -1, TxnFirstOffset: 4,
	}
	expectEqual(t, *must[*klog.ProducerState](t)(log.Producer(7)), expected)
	expectEqual(t, must[*klog.ProducerState](t)(log.Producer(8)), nil)

	marker := must[klog.AppendResult](t)(log.EndTransactionWith(7, 3, true, 9, nil))
	expected.LastTimestamp, expected.CoordinatorEpoch, expected.TxnFirstOffset = marker.MaxTimestamp, 9, -1
	expectEqual(t, *must[*klog.ProducerState](t)(log.Producer(7)), expected)
	expectEqual(t, len(must[[]klog.AbortedTransaction](t)(log.AbortedTransactions(0, 7))), 0)

	expectError(t, log.Close(), nil)
	expectError(t, errorOf(log.Producer(7)), klog.ErrClosed)
}

func TestEndTransactionWithAppliesItsOptions(t *testing.T) {
	log := created(t, nil)
	expectError(t, log.AssignEpoch(4, 0), nil)
	appendInTransaction(t, log)
	older, newer, wrongEnd := int32(3), int32(5), int64(1)
	for expected, opts := range map[klog.Status]klog.AppendOptions{
		klog.ErrFencedLeaderEpoch: {LeaderEpoch: &older},
		klog.ErrLogEndMismatch:    {ExpectedLogEnd: &wrongEnd},
		klog.ErrInvalidArgument:   {Compression: klog.CompressionGzip},
		// In transaction version 2, a marker must raise the producer epoch.
		klog.ErrInvalidProducerEpoch: {TxnV2: true},
	} {
		result, err := log.EndTransactionWith(7, 3, false, 9, &opts)
		expectError(t, err, expected)
		expectEqual(t, result.LastOffset, -1)
	}

	opts := &klog.AppendOptions{LeaderEpoch: &newer, TxnV2: true, Durability: klog.Fsync}
	expectEqual(t, must[klog.AppendResult](t)(log.EndTransactionWith(7, 4, false, 9, opts)).LastOffset, 2)
	info := must[klog.LogInfo](t)(log.Info())
	expectEqual(t, info.LatestEpoch, newer)
	expectEqual(t, info.RecoveryPoint, 3)
	expectEqual(t, must[*klog.ProducerState](t)(log.Producer(7)).Epoch, 4)
	aborted := must[[]klog.AbortedTransaction](t)(log.AbortedTransactions(0, 3))
	expectEqual(t, len(aborted), 1)
	expectEqual(t, aborted[0], klog.AbortedTransaction{ProducerID: 7, FirstOffset: 0, LastOffset: 2, LastStableOffset: 3})
}

func TestConcurrentRaisesNeverLowerTheHighWatermark(t *testing.T) {
	const followers, end = 8, 2000
	log := must[*klog.Log](t)(opened(t, nil).CreateLog("orders", 0, &klog.CreateOptions{ManualHighWatermark: true}))
	must[klog.AppendResult](t)(log.Append(make([]klog.Record, end), nil))
	wait := inParallel(followers, func(follower int) error {
		var seen int64
		for offset := int64(follower); offset < end; offset += followers {
			now, err := log.RaiseHighWatermark(offset)
			if err != nil {
				return err
			}
			if now < max(seen, offset) {
				return fmt.Errorf("a raise to %d returned %d after %d", offset, now, seen)
			}
			seen = now
		}
		return nil
	})
	expectError(t, errors.Join(wait()...), nil)
	expectEqual(t, must[int64](t)(log.RaiseHighWatermark(5)), end-1)
	expectError(t, errorOf(log.RaiseHighWatermark(end+1)), klog.ErrInvalidArgument)
	expectEqual(t, must[klog.LogInfo](t)(log.Info()).HighWatermark, end-1)
	expectError(t, errorOf(created(t, nil).RaiseHighWatermark(0)), klog.ErrInvalidArgument)
}

func TestSeekTailCountsTheRecordsThatCompactionKept(t *testing.T) {
	log := created(t, klog.Config{"cleanup.policy": "compact"})
	for _, key := range "abcccccd" {
		must[int64](t)(log.AppendOne([]byte{byte(key)}, []byte{byte(key)}, time.Time{}))
	}
	must[klog.CleanResult](t)(log.Clean(ctx, &klog.CleanOptions{Roll: true}))
	cursor := must[*klog.Cursor](t)(log.Cursor(klog.FromEarliest, nil))
	for _, tail := range []struct {
		count  uint64
		offset int64
		values string
	}{{0, 8, ""}, {1, 7, "d"}, {2, 6, "cd"}, {3, 1, "bcd"}, {5, 0, "abcd"}, {math.MaxUint64, 0, "abcd"}} {
		// The seek must discard the records that this read leaves in the cursor's buffer.
		expectError(t, cursor.SeekTo(0), nil)
		expectEqual(t, drained(t, cursor, 1), "a")
		expectError(t, cursor.SeekTail(tail.count), nil)
		expectEqual(t, cursor.Offset(), tail.offset)
		expectEqual(t, drained(t, cursor, 10), tail.values)
	}
	expectError(t, cursor.Close(), nil)
	expectError(t, cursor.SeekTail(1), klog.ErrClosed)
}

func TestSeekTailCountsOnlyWhatTheIsolationReturns(t *testing.T) {
	log := appendValues(t, created(t, nil), "a", "b")
	appendInTransaction(t, log)
	must[klog.AppendResult](t)(log.EndTransaction(7, 3, false, 0))
	appendValues(t, log, "c")
	for isolation, expected := range map[klog.Isolation]string{klog.LogEnd: "yc", klog.Committed: "bc"} {
		cursor := must[*klog.Cursor](t)(log.Cursor(klog.FromEarliest, &klog.ReadOptions{Isolation: isolation}))
		expectError(t, cursor.SeekTail(2), nil)
		expectEqual(t, drained(t, cursor, 10), expected)
	}
}
