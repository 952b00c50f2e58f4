package klog_test

import (
	"strings"
	"testing"
	"time"

	"klog/bindings/go"
)

func TestADefaultReaderSkipsAbortedRecordsAndFailsOrWaitsAtAnOpenTransaction(t *testing.T) {
	log := created(t, nil)
	appended := must[klog.AppendResult](t)
	appended(log.Append(oneRecord, &klog.AppendOptions{Producer: &klog.Producer{ID: 1, Transactional: true}}))
	appended(log.EndTransaction(1, 0, false, 0))
	appended(log.Append(oneRecord, &klog.AppendOptions{Producer: &klog.Producer{ID: 7, Transactional: true}}))
	expectEqual(t, must[*klog.Record](t)(log.Get(0, klog.Decided)) == nil, true)
	expectEqual(t, must[*klog.Record](t)(log.Get(0, klog.LogEnd)) == nil, false)
	_, err := log.Last(klog.Decided)
	expectError(t, err, klog.ErrWouldBlock)

	_, err = must[*klog.Cursor](t)(log.Cursor(0, nil)).Next(t.Context())
	expectError(t, err, klog.ErrWouldBlock)
	expectEqual(t, strings.Contains(err.Error(), "producer 7"), true)

	impatient := must[*klog.Cursor](t)(log.Cursor(0, &klog.ReadOptions{Follow: true, MaxWait: 5 * time.Millisecond}))
	_, err = impatient.Next(t.Context())
	expectError(t, err, klog.ErrTimedOut)

	committed := make(chan error)
	go func() { committed <- errorOf(log.EndTransaction(7, 0, true, 0)) }()
	following := must[*klog.Cursor](t)(log.Cursor(0, &klog.ReadOptions{Follow: true}))
	expectEqual(t, must[*klog.Record](t)(following.Next(t.Context())).Offset, 2)
	expectError(t, <-committed, nil)
}

func TestTheTimestampZeroMeansNowAndANegativeOffsetDeletesNothing(t *testing.T) {
	log := created(t, nil)
	before := time.Now().Add(-time.Second)
	must[int64](t)(log.AppendOne(nil, []byte("v"), time.UnixMilli(0)))
	must[klog.AppendResult](t)(log.Append([]klog.Record{{Timestamp: time.UnixMilli(0)}}, nil))
	expectError(t, errorOf(log.DeleteRecords(-1)), klog.ErrOffsetOutOfRange)
	for offset := range int64(2) {
		expectEqual(t, must[*klog.Record](t)(log.Get(offset, klog.Decided)).Timestamp.After(before), true)
	}
}

func TestACursorFailsOnceAfterItHasMissedATombstone(t *testing.T) {
	log := created(t, klog.Config{"cleanup.policy": "compact", "delete.retention.ms": "2"})
	put := func(key string, value []byte) { must[int64](t)(log.AppendOne([]byte(key), value, time.Time{})) }
	put("deleted", []byte("v"))
	cursor := must[*klog.Cursor](t)(log.Cursor(0, nil))
	expectEqual(t, must[*klog.Record](t)(cursor.Next(t.Context())).Offset, 0)
	put("deleted", nil)
	// The first pass removes the value, and the second one its tombstone.
	for range 2 {
		time.Sleep(10 * time.Millisecond)
		put("kept", []byte("v"))
		must[klog.CleanResult](t)(log.Clean(t.Context(), &klog.CleanOptions{Roll: true}))
	}
	_, err := cursor.Next(t.Context())
	expectError(t, err, klog.ErrOffsetOutOfRange)
	expectEqual(t, must[*klog.Record](t)(cursor.Next(t.Context())).Offset, 3)
}
