package klog_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	klog "klog/bindings/go"
)

func TestATableReturnsTheLatestRecordsAndGuardsAppends(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	log := must[*klog.Log](t)(manager.Log("t", 3, &klog.LogOptions{Create: true}))
	defer log.Close()
	table := must[*klog.Table](t)(manager.Table(ctx, "t", klog.AllPartitions, nil))
	large := record("a", strings.Repeat("x", 100_000))
	large.Headers = []klog.Header{{Key: "h", Value: []byte("v")}}
	records := []klog.Record{record("b", "1"), large, record("", ""), {Key: []byte("b")}}
	must[klog.AppendResult](t)(table.AppendIf(log, large.Key, klog.KeyAbsent, records, nil))
	_, err := table.AppendIf(log, large.Key, 0, records, nil)
	var failed *klog.Error
	expectEqual(t, errors.As(err, &failed) && failed.Status == klog.ErrKeyMismatch && failed.Offset == 1, true)

	seen := ""
	for found, err := range table.All(ctx) {
		expectError(t, err, nil)
		seen += fmt.Sprintf("%s:%d ", found.Key, len(found.Value))
	}
	expectEqual(t, seen, "a:100000 :0 ")
	get := must[*klog.TableRecord](t)
	found := get(table.Get(large.Key))
	expectEqual(t, get(table.Get([]byte{})).Offset, 2)
	expectEqual(t, get(table.Get([]byte("b"))), nil)
	expectEqual(t, fmt.Sprintf("%d %s %s", found.Partition, found.Key, found.Headers), "3 a [{h v}]")
	expectEqual(t, must[uint64](t)(table.Count()), 2)

	batch := must[*klog.WriteBatch](t)(manager.WriteBatch())
	defer batch.Close()
	expectError(t, errors.Join(batch.Append(log, large), batch.ExpectKey(table, log, large.Key, 1), batch.Write()), nil)
	expectError(t, batch.Write(), klog.ErrKeyMismatch)

	_, err = manager.Table(ctx, "t", 3, &klog.TableOptions{MaxBytes: 10})
	expectError(t, err, klog.ErrLimit)
	done, cancel := context.WithCancel(ctx)
	cancel()
	_, err = manager.Table(done, "t", 3, nil)
	expectError(t, err, context.Canceled)
	expectError(t, errors.Join(table.Close(), table.Close()), nil)
	_, err = table.Get(large.Key)
	expectError(t, err, klog.ErrClosed)
}
