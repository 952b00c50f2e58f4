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

func TestAConsumerLogsThatItsOffsetWasLowered(t *testing.T) {
	dir, output := t.TempDir(), captureLog(t)
	owned := appendValues(t, openedAt(t, dir, false), "a", "b", "c")
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{Consumer: true}))
	log := must[*klog.Log](t)(manager.Log("orders", 0, nil))
	expectError(t, log.CommitOffset("mail", 3, 0), nil)
	must[bool](t)(owned.TruncateTo(1))
	appendValues(t, owned, "x", "y")
	expectEqual(t, must[int64](t)(log.CommittedOffset("mail")), 1)
	expectError(t, errors.Join(log.Close(), manager.Close()), nil)
	output.expect(t, "lowered from 3 to 1", 1)
}
