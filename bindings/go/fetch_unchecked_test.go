package klog_test

import (
	"testing"

	klog "klog/bindings/go"
)

func TestOnlyAnUncheckedFetchContainsACorruptHeader(t *testing.T) {
	const batches, corrupt, lengthAt = 200, 100, 8
	log, batchBytes := withCorruptBatch(t, batches, corrupt, lengthAt)
	checked := must[*klog.Fetch](t)(log.Fetch(ctx, 0, nil))
	defer checked.Close()
	expectEqual(t, checked.Len(), corrupt*batchBytes)
	expectEqual(t, checked.NextOffset(), corrupt)

	unchecked := must[*klog.Fetch](t)(log.FetchUnchecked(ctx, 0, nil))
	defer unchecked.Close()
	expectEqual(t, unchecked.Len(), batches*batchBytes)
	expectEqual(t, unchecked.NextOffset(), batches)

	// Its readers find the corruption.
	var failure error
	for _, err := range unchecked.Records() {
		if failure = err; err != nil {
			break
		}
	}
	expectError(t, failure, klog.ErrCorruptMessage)
	_, err := created(t, nil).AppendRaw(unchecked.Bytes(), &klog.AppendOptions{Origin: klog.Replication})
	expectError(t, err, klog.ErrCorruptMessage)
}

func TestRecordsOfAnUncheckedFetchReportWhatNoChecksumCovers(t *testing.T) {
	const batches, corrupt, offsetAt, lengthAt = 200, 100, 5, 9
	for _, position := range []int{offsetAt, lengthAt} {
		log, _ := withCorruptBatch(t, batches, corrupt, position)
		for _, slice := range []bool{false, true} {
			fetch := must[*klog.Fetch](t)(log.FetchUnchecked(ctx, 0, &klog.ReadOptions{Slice: slice, MaxBytes: 12345}))
			var next int64
			var failure error
			for record, err := range fetch.Records() {
				if failure = err; err == nil {
					expectEqual(t, record.Offset, next)
					next++
				}
			}
			expectEqual(t, next, corrupt)
			expectError(t, failure, klog.ErrCorruptMessage)
			fetch.Close()
		}
	}
}

func TestRecordsOfAnIntactUncheckedFetchReachItsNextOffset(t *testing.T) {
	log := logOf(t, opened(t, nil), klog.Config{"index.interval.bytes": "100"})
	for range 10 {
		must[klog.AppendResult](t)(log.Append([]klog.Record{record("k", "v"), record("k", "v")}, nil))
	}
	for maxBytes := 1; maxBytes < 900; maxBytes++ {
		opts := &klog.ReadOptions{Slice: maxBytes%3 > 0, NoMinOne: maxBytes%2 == 0, MaxBytes: uint64(maxBytes)}
		fetch := must[*klog.Fetch](t)(log.FetchUnchecked(ctx, 1, opts))
		next := int64(1)
		for record, err := range fetch.Records() {
			expectError(t, err, nil)
			next = record.Offset + 1
		}
		expectEqual(t, next, fetch.NextOffset())
		fetch.Close()
	}
}
