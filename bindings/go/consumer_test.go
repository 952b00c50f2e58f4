package klog_test

import (
	"errors"
	"testing"

	klog "klog/bindings/go"
)

func TestAConsumerCommitsBesideTheOwner(t *testing.T) {
	dir := t.TempDir()
	owned := appendValues(t, openedAt(t, dir, false), "a", "b", "c", "d", "e")
	_, err := klog.Open(ctx, []string{dir}, &klog.Options{Consumer: true, ReadOnly: true})
	expectError(t, err, klog.ErrInvalidArgument)
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{Consumer: true}))
	log := must[*klog.Log](t)(manager.Log("orders", 0, nil))
	cursor := must[*klog.Cursor](t)(log.Resume("mail", klog.ResetEarliest, nil))
	committed := func() int64 {
		expectError(t, log.CommitOffset("mail", cursor.Offset(), 0), nil)
		return must[int64](t)(owned.CommittedOffset("mail"))
	}
	expectEqual(t, drained(t, cursor, 4), "abcd")
	expectEqual(t, committed(), 4)
	expectError(t, owned.CommitOffset("mail", 0, 0), klog.ErrBusy)

	must[bool](t)(owned.TruncateTo(3))
	appendValues(t, owned, "x", "y")
	expectError(t, manager.Refresh(), nil)
	expectEqual(t, committed(), 3)
	expectEqual(t, drained(t, cursor, 9), "[3>3]xy")
	expectEqual(t, committed(), 5)

	expectError(t, errors.Join(cursor.Close(), log.Close(), manager.Close()), nil)
	expectError(t, owned.CommitOffset("mail", 0, 0), nil)
}
