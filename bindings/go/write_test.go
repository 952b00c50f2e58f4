package klog_test

import (
	"errors"
	"testing"

	klog "klog/bindings/go"
)

func TestAWriteBatchAppliesAllItemsOrNone(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	one := must[*klog.Log](t)(manager.Log("t", 0, &klog.LogOptions{Create: true}))
	defer one.Close()
	other := must[*klog.Log](t)(manager.Log("t", 1, &klog.LogOptions{Create: true}))
	defer other.Close()
	batch, r := must[*klog.WriteBatch](t)(manager.WriteBatch()), record("k", "v")
	expectError(t, errors.Join(batch.Append(one, r), batch.Append(other, r, r), batch.ExpectEnd(other, 0), batch.Write()), nil)
	expectEqual(t, must[klog.AppendResult](t)(batch.Result(1)).LastOffset, 1)
	expectError(t, batch.Write(), klog.ErrLogEndMismatch)
	expectEqual(t, batch.FailedItem(), 2)
	expectEqual(t, must[int64](t)(one.EndOffset()), 1)

	expectError(t, errors.Join(batch.Clear(), batch.CommitOffset(one, "g", 2)), nil)
	expectError(t, batch.Write(), klog.ErrOffsetOutOfRange)
	expectError(t, errors.Join(batch.Close(), batch.Close()), nil)
	expectError(t, batch.Write(), klog.ErrClosed)
}
