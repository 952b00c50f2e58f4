package klog_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	klog "klog/bindings/go"
)

// beyondAPage is more records than one call of the library returns, and oversized is larger than its buffer.
const beyondAPage = 2500

var oversized = []byte(strings.Repeat("x", 600<<10))

func partitioned(t *testing.T, store *klog.Store, name string, kind klog.TopicKind, partitions int, records ...klog.Record) *klog.Topic {
	t.Helper()
	topic := must[*klog.Topic](t)(store.Topic(ctx, name, kind, &klog.TopicOptions{Partitions: partitions}))
	must[[]klog.Position](t)(topic.SendRecords(within(t), records...))
	return topic
}

// numbered returns records whose keys and values are their numbers, in key order.
func numbered(count int) (records []klog.Record) {
	for n := range count {
		number := fmt.Appendf(nil, "%04d", n)
		records = append(records, klog.Record{Key: number, Value: number})
	}
	return records
}

func scanned(t *testing.T, topic *klog.Topic, keys klog.KeyRange, limit int) (all []*klog.Message) {
	t.Helper()
	for message, err := range topic.Scan(within(t), keys, limit) {
		expectError(t, err, nil)
		all = append(all, message)
	}
	return all
}

func TestScanAndCountKeysSelectARange(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		table := partitioned(t, store, "t", klog.KindTable, 3)
		for _, key := range []string{"b", "\xff", "a\x00b", "", "deleted", "a", "a\x00"} {
			must[klog.Position](t)(table.Send(ctx, []byte(key), []byte("v")))
		}
		must[klog.Position](t)(table.Send(ctx, []byte("deleted"), nil))
		all := []string{"", "a", "a\x00", "a\x00b", "b", "\xff"}
		for _, test := range []struct {
			keys     klog.KeyRange
			expected []string
		}{
			{klog.KeyRange{}, all},
			{klog.KeyRange{Prefix: []byte{}, Start: []byte{}}, all},
			{klog.KeyRange{After: []byte{}}, all[1:]},
			{klog.KeyRange{End: []byte{}}, nil},
			{klog.KeyRange{Prefix: []byte("a\x00")}, all[2:4]},
			{klog.KeyRange{Start: []byte("a"), End: []byte("b")}, all[1:4]},
			{klog.KeyRange{Prefix: []byte("a"), After: []byte("a\x00")}, all[3:4]},
		} {
			var found []string
			for _, message := range scanned(t, table, test.keys, klog.NoLimit) {
				found = append(found, string(message.Key))
			}
			expectEqual(t, fmt.Sprintf("%q", found), fmt.Sprintf("%q", test.expected))
			expectEqual(t, must[int64](t)(table.CountKeys(ctx, test.keys)), int64(len(test.expected)))
		}
	})
}

func TestScanPagesAndResumes(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		records := numbered(beyondAPage)
		records[7].Headers = []klog.Header{{Key: "h", Value: []byte("v")}}
		records[1500].Value = oversized
		table := partitioned(t, store, "t", klog.KindTable, 3, records...)
		head := scanned(t, table, klog.KeyRange{}, 1100)
		expectEqual(t, len(head), 1100)
		all := append(head, scanned(t, table, klog.KeyRange{After: head[1099].Key}, klog.NoLimit)...)
		expectEqual(t, len(all), beyondAPage)
		for i, message := range all {
			expectEqual(t, fmt.Sprint(message.Key, message.Value, message.Headers), fmt.Sprint(records[i].Key, records[i].Value, records[i].Headers))
		}
		expectEqual(t, all[9].Partition, must[*klog.Message](t)(table.Get(ctx, all[9].Key)).Partition)

		// Each loop starts again, whatever the one before did.
		scan, count := table.Scan(ctx, klog.KeyRange{}, klog.NoLimit), 0
		for range scan {
			break
		}
		for message, err := range scan {
			expectError(t, err, nil)
			message.Key[0] = 0xff
			count++
		}
		expectEqual(t, count, beyondAPage)
	})
}

func TestReverseReadsPageAndResume(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		records, key := numbered(beyondAPage), []byte("k")
		table := partitioned(t, store, "t", klog.KindTable, 3, records...)
		next := beyondAPage - 2
		for message, err := range table.ScanReverse(within(t), klog.KeyRange{After: records[beyondAPage-1].Key}, klog.NoLimit) {
			expectError(t, err, nil)
			expectEqual(t, string(message.Key), string(records[next].Key))
			next--
		}
		expectEqual(t, next, -1)

		for i := range records {
			records[i].Key = key
		}
		history := partitioned(t, store, "h", klog.KindHistory, 1, records...)
		all := must[[]*klog.Message](t)(history.ReadKeyReverse(within(t), key, klog.MaxOffset, klog.NoLimit))
		expectEqual(t, len(all), beyondAPage)
		for i, message := range all {
			expectEqual(t, message.Offset, int64(beyondAPage-1-i))
		}
		expectError(t, store.Update(within(t), func(tx *klog.Tx) error {
			older := must[[]*klog.Message](t)(tx.ReadKeyReverse(history, key, 7, 2))
			expectEqual(t, fmt.Sprint(len(older), older[0].Offset, older[1].Offset), "2 6 5")
			return nil
		}), nil)
	})
}

func TestKeyReadsReportErrors(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	history, key := partitioned(t, store, "t", klog.KindHistory, 1, numbered(1)...), []byte("0000")
	done, cancel := context.WithCancel(ctx)
	cancel()
	scanError := func(ctx context.Context, limit int) (all error) {
		for _, err := range history.Scan(ctx, klog.KeyRange{}, limit) {
			all = errors.Join(all, err)
		}
		return all
	}
	expectError(t, scanError(done, 1), context.Canceled)
	expectError(t, errorOf(history.CountKeys(done, klog.KeyRange{})), context.Canceled)
	expectError(t, errorOf(history.ReadKey(done, key, 0, 1)), context.Canceled)
	expectError(t, errorOf(history.EndOffsets(done)), context.Canceled)
	expectError(t, scanError(ctx, 0), klog.ErrInvalidArgument)
	expectError(t, errorOf(history.ReadKey(ctx, key, 0, -1)), klog.ErrInvalidArgument)
	expectError(t, errorOf(history.ReadKey(ctx, key, -1, 1)), klog.ErrInvalidArgument)
	found := scanned(t, history, klog.KeyRange{}, 1)
	for _, err := range []error{found[0].Ack(), klog.AckMany(found)} {
		expectError(t, err, klog.ErrInvalidArgument)
		expectEqual(t, strings.Contains(err.Error(), "cannot be acknowledged"), true)
	}
}

func TestReadKeyReturnsOneKeyInOrder(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		key := []byte("a\x00b")
		var records []klog.Record
		for _, record := range numbered(beyondAPage) {
			records = append(records, klog.Record{Key: key, Value: record.Value}, klog.Record{Key: []byte("a"), Value: record.Value})
		}
		records[2].Value, records[4].Value = nil, oversized
		history := partitioned(t, store, "t", klog.KindHistory, 1, records...)
		all := must[[]*klog.Message](t)(history.ReadKey(ctx, key, 0, klog.NoLimit))
		expectEqual(t, len(all), beyondAPage)
		for i, message := range all {
			expectEqual(t, message.Offset, int64(2*i))
			expectEqual(t, string(message.Value), string(records[2*i].Value))
			expectEqual(t, message.Value == nil, i == 1)
		}
		some := must[[]*klog.Message](t)(history.ReadKey(ctx, key, 3, 1100))
		expectEqual(t, fmt.Sprint(len(some), some[0].Offset), "1100 4")
		expectEqual(t, len(must[[]*klog.Message](t)(history.ReadKey(ctx, []byte("absent"), 0, 1))), 0)
		expectError(t, store.Update(ctx, func(tx *klog.Tx) error {
			expectEqual(t, len(must[[]*klog.Message](t)(tx.ReadKey(history, key, 0, klog.NoLimit))), beyondAPage)
			return nil
		}), nil)
	})
}

func TestReadKeyIsAConditionOfItsTransaction(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		history, key := partitioned(t, store, "t", klog.KindHistory, 1), []byte("k")
		var seen []int
		stored := must[[]klog.Position](t)(store.UpdateWithPositions(within(t), func(tx *klog.Tx) error {
			expectError(t, tx.Send(history, key, []byte("own")), nil)
			events, err := tx.ReadKey(history, key, 0, klog.NoLimit)
			if seen = append(seen, len(events)); len(seen) == 1 {
				must[klog.Position](t)(history.Send(within(t), key, []byte("other")))
			}
			return err
		}))
		expectEqual(t, fmt.Sprint(seen, stored), "[0 1] [{0 1}]")
	})
}
