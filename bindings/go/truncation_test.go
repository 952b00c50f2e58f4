package klog_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	klog "klog/bindings/go"
)

// drained returns up to limit values, with [first removed>resume offset] for a truncation.
func drained(t *testing.T, cursor *klog.Cursor, limit int) (seen string) {
	t.Helper()
	for range limit {
		record, err := cursor.Next(within(t))
		var failed *klog.Error
		switch {
		case err == io.EOF:
			return seen
		case errors.As(err, &failed):
			expectError(t, err, klog.ErrOffsetOutOfRange)
			expectEqual(t, cursor.Offset(), failed.ResumeOffset)
			seen += fmt.Sprintf("[%d>%d]", failed.Offset, failed.ResumeOffset)
		default:
			seen += string(record.Value)
		}
	}
	return seen
}

func TestBufferedRecordsDoNotOutliveATruncation(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		for taken, expected := range map[int]string{1: "bcxy", 3: "xy", 4: "[3>3]xy", 5: "[3>3]xy"} {
			dir := t.TempDir()
			owned := appendValues(t, openedAt(t, dir, false), "a", "b", "c", "d", "e")
			log := owned
			if readOnly {
				log = openedAt(t, dir, true)
			}
			cursor := must[*klog.Cursor](t)(log.Cursor(0, &klog.ReadOptions{BatchInfo: true}))
			drained(t, cursor, taken)
			must[bool](t)(owned.TruncateTo(3))
			appendValues(t, owned, "x", "y")
			if readOnly {
				expectError(t, log.Refresh(), nil)
			}
			expectEqual(t, drained(t, cursor, 99), expected)
		}
	}
}

func TestFollowContinuesAfterATruncation(t *testing.T) {
	dir := t.TempDir()
	owned := appendValues(t, openedAt(t, dir, false), "a")
	log := openedAt(t, dir, true)
	appendValues(t, owned, "b", "c")
	seen := ""
	// The read-only log does not know offset 2 yet.
	for record, err := range log.Follow(within(t), 2) {
		if err != nil {
			expectError(t, err, klog.ErrOffsetOutOfRange)
			seen += "!"
		} else if seen += string(record.Value); seen == "c" {
			must[bool](t)(owned.TruncateTo(1))
			appendValues(t, owned, "x", "y")
		}
		if len(seen) == 4 {
			break
		}
	}
	expectEqual(t, seen, "c!xy")
}

func TestTruncateExactlyRefusesAnOffsetInsideABatch(t *testing.T) {
	log := appendValues(t, created(t, nil), "a")
	must[klog.AppendResult](t)(log.Append([]klog.Record{record("k", "b"), record("k", "c")}, nil))
	cursor := must[*klog.Cursor](t)(log.Cursor(0, nil))
	defer cursor.Close()
	expectEqual(t, drained(t, cursor, 1), "a")

	truncated, err := log.TruncateExactly(2)
	expectError(t, err, klog.ErrOffsetOutOfRange)
	expectEqual(t, truncated, false)
	expectEqual(t, err.(*klog.Error).Offset, 1)
	expectEqual(t, must[int64](t)(log.EndOffset()), 3)

	expectEqual(t, must[bool](t)(log.TruncateExactly(3)), false)
	expectEqual(t, must[bool](t)(log.TruncateExactly(1)), true)
	appendValues(t, log, "x")
	expectEqual(t, drained(t, cursor, 99), "x")
}
