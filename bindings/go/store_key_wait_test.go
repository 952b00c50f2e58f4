package klog_test

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"strconv"
	"strings"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// awaitKeyWaits returns once the store's owner has so many waits.
func awaitKeyWaits(t *testing.T, store *klog.Store, count int) {
	t.Helper()
	limit, line := within(t), fmt.Sprintf("\nklog_store_key_waits %d\n", count)
	for !strings.Contains(must[string](t)(store.Metrics(limit)), line) {
		time.Sleep(5 * time.Millisecond)
	}
}

func TestWaitForKeyEndsWithARecordOrItsContext(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		table, key := topicOf(t, store, "t", klog.KindTable), []byte("k")
		must[klog.Position](t)(table.Send(ctx, key, oversized))
		first := must[*klog.Message](t)(table.WaitForKey(within(t), key, klog.AnyOffset))
		expectEqual(t, len(first.Value), len(oversized))

		brief, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
		defer cancel()
		expectError(t, errorOf(table.WaitForKey(brief, key, first.Offset)), context.DeadlineExceeded)
		awaitKeyWaits(t, store, 0)

		ended := make(chan error)
		go func() { ended <- errorOf(table.WaitForKey(within(t), key, first.Offset)) }()
		awaitKeyWaits(t, store, 1)
		expectError(t, store.Close(), nil)
		expectError(t, <-ended, klog.ErrClosed)
	})
}

func TestTenThousandWaitsForKeysHoldNoThread(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		const count = 10_000
		table, limit := topicOf(t, store, "t", klog.KindTable), within(t)
		before := pprof.Lookup("threadcreate").Count()
		records, ended := make([]klog.Record, count), make(chan error)
		for n := range records {
			key := []byte(strconv.Itoa(n))
			records[n] = klog.Record{Key: key, Value: key}
			go func() {
				found, err := table.WaitForKey(limit, key, klog.AnyOffset)
				if err == nil && string(found.Value) != string(key) {
					err = errors.New("the record of another key")
				}
				ended <- err
			}()
		}
		awaitKeyWaits(t, store, count)
		must[[]klog.Position](t)(table.SendRecords(limit, records...))
		for range count {
			expectError(t, <-ended, nil)
		}
		if added := pprof.Lookup("threadcreate").Count() - before; added > 200 {
			t.Errorf("the waits have started %d threads", added)
		}
	})
}
