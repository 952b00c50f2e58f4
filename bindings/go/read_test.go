package klog_test

import (
	"testing"
	"time"

	klog "klog/bindings/go"
)

// rawRead returns the offset after the batches that it has read.
type rawRead func(log *klog.Log, from int64, opts klog.ReadOptions) (int64, error)

func forEachRawRead(t *testing.T, test func(*testing.T, rawRead)) {
	ctx := within(t)
	t.Run("ReadRaw", func(t *testing.T) {
		test(t, func(log *klog.Log, from int64, opts klog.ReadOptions) (int64, error) {
			result, err := log.ReadRaw(ctx, from, make([]byte, 1<<16), &opts)
			return result.NextOffset, err
		})
	})
	t.Run("Fetch", func(t *testing.T) {
		test(t, func(log *klog.Log, from int64, opts klog.ReadOptions) (int64, error) {
			fetch, err := log.Fetch(ctx, from, &opts)
			if err != nil {
				return 0, err
			}
			return fetch.NextOffset(), fetch.Close()
		})
	})
}

// blocked starts a read and checks that it waits. The function that it returns waits for the result.
func blocked(t *testing.T, log *klog.Log, read func() (int64, error)) func() int64 {
	t.Helper()
	var offset int64
	done := started(func() (err error) {
		offset, err = read()
		return err
	})
	reach(t, func() bool { return klog.Waiting(log) > 0 || len(done) > 0 })
	if len(done) > 0 {
		t.Fatal("the read did not wait; its error is", <-done)
	}
	return func() int64 {
		t.Helper()
		expectError(t, <-done, nil)
		return offset
	}
}

// startingAt returns a log with one batch for the offsets 0 to 4, and this log start offset.
func startingAt(t *testing.T, start int64) *klog.Log {
	log := created(t, nil)
	must[klog.AppendResult](t)(log.Append(make([]klog.Record, 5), nil))
	must[int64](t)(log.DeleteRecords(start))
	return log
}

var kilobyte = string(make([]byte, 1000))

func TestRawReadsWaitForMinBytes(t *testing.T) {
	forEachRawRead(t, func(t *testing.T, read rawRead) {
		for _, start := range []int64{3, 5} {
			for _, from := range []int64{start, klog.FromEarliest} {
				log := startingAt(t, start)
				next := blocked(t, log, func() (int64, error) { return read(log, from, klog.ReadOptions{Follow: true, MinBytes: 1000}) })
				appendValues(t, log, "small", kilobyte)
				expectEqual(t, next(), 7)
			}
		}
	})
}

func TestMaxBytesAndMaxWaitLimitTheWaitForMinBytes(t *testing.T) {
	forEachRawRead(t, func(t *testing.T, read rawRead) {
		log := created(t, nil)
		next := blocked(t, log, func() (int64, error) {
			return read(log, 0, klog.ReadOptions{Follow: true, MinBytes: 5000, MaxBytes: 1000})
		})
		appendValues(t, log, kilobyte)
		expectEqual(t, next(), 1)

		brief := klog.ReadOptions{Follow: true, MinBytes: 5000, MaxWait: time.Millisecond}
		expectEqual(t, must[int64](t)(read(log, 0, brief)), 1)
		expectError(t, errorOf(read(log, 1, brief)), klog.ErrTimedOut)
		expectError(t, errorOf(read(log, 2, brief)), klog.ErrOffsetOutOfRange)
	})
}

func TestSlicesWaitAtTheLogEnd(t *testing.T) {
	forEachRawRead(t, func(t *testing.T, read rawRead) {
		for maxBytes, expected := range map[uint64]int64{0: 0, 1000: 1} {
			log := created(t, nil)
			opts := klog.ReadOptions{Follow: true, Slice: true, NoMinOne: true, MaxBytes: maxBytes}
			next := blocked(t, log, func() (int64, error) { return read(log, 0, opts) })
			appendValues(t, log, "a")
			expectEqual(t, next(), expected)
		}
	})
}

func TestReadRawWaitsForTheHighWatermarkToPassABatch(t *testing.T) {
	log, ctx := logOf(t, opened(t, &klog.Options{HighWatermarkFromCheckpoint: true}), nil), within(t)
	must[klog.AppendResult](t)(log.Append(make([]klog.Record, 5), nil))
	must[int64](t)(log.SetHighWatermark(3))
	opts := klog.ReadOptions{Follow: true, Isolation: klog.HighWatermark, Slice: true, MaxBytes: 1000, MaxWait: time.Millisecond}
	read := func() (int64, error) {
		result, err := log.ReadRaw(ctx, 0, make([]byte, 1000), &opts)
		return result.NextOffset, err
	}
	expectError(t, errorOf(read()), klog.ErrTimedOut)

	opts.MaxWait = 0
	next := blocked(t, log, read)
	must[int64](t)(log.SetHighWatermark(5))
	expectEqual(t, next(), 5)
}

func TestACursorWaitsForMinBytesOnce(t *testing.T) {
	log, ctx := appendValues(t, created(t, nil), "small"), within(t)
	cursor := must[*klog.Cursor](t)(log.Cursor(0, &klog.ReadOptions{Follow: true, MinBytes: 1100, MaxRecords: 1}))
	defer cursor.Close()
	read := func() (int64, error) {
		_, err := cursor.Next(ctx)
		return cursor.Offset(), err
	}
	next := blocked(t, log, read)
	appendValues(t, log, kilobyte)
	expectEqual(t, next(), 1)
	// The rest is smaller than MinBytes.
	expectEqual(t, must[int64](t)(read()), 2)
	expectError(t, cursor.SeekTo(9), nil)
	expectError(t, errorOf(read()), klog.ErrOffsetOutOfRange)
}

func TestBatchesAndAbortedTransactionsStartAtTheEarliestOffset(t *testing.T) {
	log := startingAt(t, 3)
	must[klog.AppendResult](t)(log.Append(make([]klog.Record, 1), &klog.AppendOptions{Producer: &klog.Producer{ID: 7, Transactional: true}}))
	must[klog.AppendResult](t)(log.EndTransaction(7, 0, false, 0))
	records := 0
	for batch, err := range log.Batches(ctx, klog.FromEarliest, nil) {
		expectError(t, err, nil)
		records += batch.Records()
	}
	expectEqual(t, records, 7)
	aborted := must[[]klog.AbortedTransaction](t)(log.AbortedTransactions(klog.FromEarliest, 7))
	expectTrue(t, len(aborted) == 1 && aborted[0].FirstOffset == 5, aborted)
}

func TestARawReadWaitsAtAHighWatermarkInsideABatch(t *testing.T) {
	forEachRawRead(t, func(t *testing.T, read rawRead) {
		log := must[*klog.Log](t)(opened(t, nil).Log("orders", 0, &klog.LogOptions{Create: true, ManualHighWatermark: true}))
		must[klog.AppendResult](t)(log.Append(make([]klog.Record, 3), nil))
		must[int64](t)(log.SetHighWatermark(1))
		result := blocked(t, log, func() (int64, error) {
			return read(log, 0, klog.ReadOptions{Isolation: klog.HighWatermark, Follow: true})
		})
		must[int64](t)(log.SetHighWatermark(3))
		expectEqual(t, result(), 3)
	})
}
