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

	opts := &klog.ReadOptions{Unchecked: true}
	unchecked := must[*klog.Fetch](t)(log.Fetch(ctx, 0, opts))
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

	expectError(t, errorOf(log.ReadRaw(ctx, 0, make([]byte, 1000), opts)), klog.ErrInvalidArgument)
	expectError(t, errorOf(log.Cursor(0, opts)), klog.ErrInvalidArgument)
}
