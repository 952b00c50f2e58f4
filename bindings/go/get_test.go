package klog_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"testing"

	klog "klog/bindings/go"
)

// getByCursor is what Get must return.
func getByCursor(log *klog.Log, offset int64, isolation klog.Isolation) (*klog.Record, error) {
	for record, err := range log.OwnedRecords(ctx, offset, &klog.ReadOptions{Isolation: isolation, MaxRecords: 1}) {
		if err != nil || offset >= 0 && record.Offset != offset {
			return nil, err
		}
		return &record, nil
	}
	return nil, nil
}

// expectGetsLikeACursor tries all offsets, ascending and then shuffled, with each isolation and an invalid one.
func expectGetsLikeACursor(t *testing.T, log *klog.Log, end int) {
	t.Helper()
	const below, beyond = 6, 3
	count := below + end + beyond
	shuffled := rand.New(rand.NewSource(1)).Perm(count)
	for _, isolation := range []klog.Isolation{klog.LogEnd, klog.HighWatermark, klog.Committed, 9} {
		for n := range 2 * count {
			offset := int64(n - below)
			if n >= count {
				offset = int64(shuffled[n-count] - below)
			}
			got, err := log.Get(offset, isolation)
			expected, expectedErr := getByCursor(log, offset, isolation)
			if !reflect.DeepEqual(got, expected) || errorFields(err) != errorFields(expectedErr) {
				t.Fatalf("offset %d, isolation %d: got %+v and %#v, expected %+v and %#v", offset, isolation, got, err, expected, expectedErr)
			}
		}
	}
}

// errorFields omits the message, which names the library's function.
func errorFields(err error) string {
	var failed *klog.Error
	if !errors.As(err, &failed) {
		return fmt.Sprint(err)
	}
	fields := *failed
	fields.Msg = ""
	return fmt.Sprintf("%#v", fields)
}

func TestGetReturnsWhatACursorReads(t *testing.T) {
	manager := opened(t, nil)
	log := must[*klog.Log](t)(manager.Log("orders", 0, &klog.LogOptions{Create: true, ManualHighWatermark: true}))
	expectGetsLikeACursor(t, log, 0)
	appended := must[klog.AppendResult](t)
	varied := []klog.Record{
		record("k", "v"), {}, {Key: []byte{}, Value: []byte{}}, {Value: bytes.Repeat([]byte("large"), 2000)},
		{Headers: []klog.Header{{Key: "null"}, {Key: "empty", Value: []byte{}}, {Key: "h", Value: []byte("v")}}},
	}
	appended(log.Append(varied, nil))
	appended(log.Append(varied, &klog.AppendOptions{Compression: klog.CompressionLZ4}))
	for id, commits := range []bool{false, true} {
		appended(log.Append(varied, &klog.AppendOptions{Producer: &klog.Producer{ID: int64(id), Transactional: true}}))
		appended(log.EndTransaction(int64(id), 0, commits, 0))
	}
	// A gap, as compaction leaves one, and then an open transaction.
	var batch klog.Batch
	batch.Add(&varied[0])
	epoch := new(int32)
	afterGap := must[[]byte](t)(batch.Encode(nil, 25, &klog.AppendOptions{LeaderEpoch: epoch}))
	appended(log.AppendRaw(afterGap, &klog.AppendOptions{Origin: klog.Replication}))
	appended(log.Append(varied, &klog.AppendOptions{Producer: &klog.Producer{ID: 2, Transactional: true}}))
	end := int(appended(log.Append(varied, nil)).LastOffset + 1)
	for _, change := range []func() error{
		func() error { return nil },
		func() error { return errorOf(log.SetHighWatermark(31)) },
		func() error { return errorOf(log.DeleteRecords(2)) },
		func() error { return errorOf(log.TruncateTo(5)) },
		func() error { return errorOf(log.Append(numbered(10), nil)) },
		log.Delete,
		log.Close,
		manager.Close,
	} {
		expectError(t, change(), nil)
		expectGetsLikeACursor(t, log, end)
	}
}

// withCorruptBatch returns an open log of equal batches, each of one record. One has a changed byte at a position in it.
func withCorruptBatch(t *testing.T, batches, corrupt, position int) (log *klog.Log, batchBytes int) {
	manager := opened(t, nil)
	log = logOf(t, manager, klog.Config{"index.interval.bytes": "0"})
	for range batches {
		batchBytes = int(must[klog.AppendResult](t)(log.Append([]klog.Record{record("k", "value")}, nil)).Bytes)
	}
	dir := must[[]klog.LogEntry](t)(manager.Logs())[0].Dir
	segment := must[*os.File](t)(os.OpenFile(filepath.Join(dir, "00000000000000000000.log"), os.O_WRONLY, 0))
	defer segment.Close()
	must[int](t)(segment.WriteAt([]byte{0xff}, int64(corrupt*batchBytes+position)))
	return log, batchBytes
}

func TestGetFromEarliestReturnsTheFirstReadableRecord(t *testing.T) {
	log := created(t, nil)
	aborted := &klog.AppendOptions{Producer: &klog.Producer{ID: 1, Transactional: true}}
	must[klog.AppendResult](t)(log.Append(oneRecord, aborted))
	must[klog.AppendResult](t)(log.EndTransaction(1, 0, false, 0))
	must[klog.AppendResult](t)(log.Append(oneRecord, nil))
	expectEqual(t, must[*klog.Record](t)(log.Get(klog.FromEarliest, klog.Committed)).Offset, 2)
}

func TestGetReportsACorruptBatchEveryTime(t *testing.T) {
	const valueAt = 69
	log, _ := withCorruptBatch(t, 3, 1, valueAt)
	expectError(t, errorOf(log.Get(1, klog.LogEnd)), klog.ErrCorruptMessage)
	expectGetsLikeACursor(t, log, 3)
}

func TestAnIterationEndsAtASegmentThatWasCutWhileItWasOpen(t *testing.T) {
	manager := opened(t, nil)
	log := logOf(t, manager, nil)
	for range 300 {
		must[klog.AppendResult](t)(log.Append([]klog.Record{{Value: make([]byte, 600)}}, nil))
	}
	dir := must[[]klog.LogEntry](t)(manager.Logs())[0].Dir
	expectError(t, os.Truncate(filepath.Join(dir, "00000000000000000000.log"), 10_000), nil)
	failures := 0
	for _, err := range log.Records(ctx, 0) {
		if err != nil {
			expectError(t, err, klog.ErrCorruptMessage)
			if failures++; failures > 2 {
				t.Fatal("the error repeats")
			}
		}
	}
	expectEqual(t, failures > 0, true)
}

func TestConcurrentGetsReturnTheirOwnRecords(t *testing.T) {
	log := created(t, nil)
	records := make([]klog.Record, 500)
	for n := range records {
		records[n].Value = []byte(strconv.Itoa(n))
	}
	must[klog.AppendResult](t)(log.Append(records, nil))
	kept := make([]*klog.Record, len(records))
	expectError(t, errors.Join(inParallel(len(kept), func(n int) (err error) {
		kept[n], err = log.Get(int64(n), klog.LogEnd)
		return err
	})()...), nil)
	for n, record := range kept {
		expectEqual(t, string(record.Value), strconv.Itoa(n))
	}
}

func TestAGetAllocatesOnlyItsResult(t *testing.T) {
	for _, size := range []int{100, 1_000_000} {
		manager := opened(t, nil)
		log, key := logOf(t, manager, nil), []byte("key")
		for range 4 {
			must[klog.AppendResult](t)(log.Append([]klog.Record{{Key: key, Value: make([]byte, size)}}, nil))
		}
		table := must[*klog.Table](t)(manager.Table(ctx, "orders", 0, nil))
		for name, get := range map[string]func(n int) error{
			"Get":       func(n int) error { return errorOf(log.Get(int64(n%4), klog.LogEnd)) },
			"Last":      func(int) error { return errorOf(log.Last(klog.LogEnd)) },
			"Table.Get": func(int) error { return errorOf(table.Get(key)) },
		} {
			count, total := leastAllocated(t, get)
			// The record, its key and its value. A large allocation is rounded up to pages.
			if count > 3 || total > uint64(size+size/100+300) {
				t.Errorf("%s of %d bytes: %d allocations, %d bytes", name, size, count, total)
			}
		}
	}
}

// leastAllocated returns the allocations of the cheapest of several calls, because a pool may drop its buffer at any time.
func leastAllocated(t *testing.T, call func(n int) error) (count, total uint64) {
	count, total = 1<<63, 1<<63
	var before, after runtime.MemStats
	for n := range 30 {
		runtime.ReadMemStats(&before)
		err := call(n)
		runtime.ReadMemStats(&after)
		expectError(t, err, nil)
		count, total = min(count, after.Mallocs-before.Mallocs), min(total, after.TotalAlloc-before.TotalAlloc)
	}
	return count, total
}
