package klog_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	klog "klog/bindings/go"
)

func TestPositionsFollowTheOrderOfTheSends(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		topics := []*klog.Topic{partitioned(t, store, "a", klog.KindTable, 3), partitioned(t, store, "b", klog.KindTable, 1)}
		records := numbered(200)
		stored := must[[]klog.Position](t)(store.UpdateWithPositions(ctx, func(tx *klog.Tx) (err error) {
			for i, record := range records {
				err = errors.Join(err, tx.SendRecords(topics[i%2], record))
			}
			return err
		}))
		expectEqual(t, len(stored), len(records))
		ends := []klog.Position{{Partition: 0}, {Partition: 1}, {Partition: 2}}
		for i, record := range records {
			found := must[*klog.Message](t)(topics[i%2].Get(ctx, record.Key))
			expectEqual(t, stored[i], klog.Position{Partition: found.Partition, Offset: found.Offset})
			if i%2 == 0 {
				ends[found.Partition].Offset++
			}
		}
		expectEqual(t, fmt.Sprint(must[[]klog.Position](t)(topics[0].EndOffsets(ctx))), fmt.Sprint(ends))

		stored, err := store.UpdateWithPositions(ctx, func(tx *klog.Tx) error { return errors.Join(tx.SendRecords(topics[0], records[0]), io.EOF) })
		expectError(t, err, io.EOF)
		expectEqual(t, len(stored), 0)
		expectEqual(t, len(must[[]klog.Position](t)(store.UpdateWithPositions(ctx, func(*klog.Tx) error { return nil }))), 0)
	})
}
