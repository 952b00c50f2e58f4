package klog_test

import (
	"testing"

	klog "klog/bindings/go"
)

func TestEncodingManyBatchesGrowsTheBufferRarely(t *testing.T) {
	const batches = 1000
	var batch klog.Batch
	batch.Add(&oneRecord[0])
	var encoded []byte
	growths := 0
	for offset := range int64(batches) {
		before := cap(encoded)
		encoded = must[[]byte](t)(batch.Encode(encoded, offset, nil))
		if cap(encoded) != before {
			growths++
		}
	}
	expectTrue(t, growths <= 30, growths)
	expectError(t, expectItems(t, klog.Decode(encoded, nil), batches), nil)
}
