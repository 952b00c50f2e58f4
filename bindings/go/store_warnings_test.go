package klog_test

import (
	"context"
	"fmt"
	"testing"

	klog "klog/bindings/go"
)

func TestAFailedJobIsLoggedWithAttributes(t *testing.T) {
	output, dir := captureLog(t), t.TempDir()
	store := storeAt(t, dir, nil)
	jobs := topicOf(t, store, "mail-jobs", klog.KindQueue, "a")
	crash := func(context.Context, *klog.Message) error { panic("no route") }
	expectError(t, jobs.Work(within(t), "g", 1, crash, &klog.SubscribeOptions{Attempts: 1, StopAtEnd: true}), nil)
	expectError(t, store.Close(), nil)
	// The panic with its stack, and the dead letter.
	output.expect(t, " klog.dir="+dir+" klog.topic=mail-jobs klog.group=g klog.partition=0 klog.offset=0 klog.attempt=1", 2)
}

func TestOnlyKnownWarningsHaveAttributesOfAGroup(t *testing.T) {
	expectEqual(t, fmt.Sprint(klog.WarningAttrs("group g of topic jobs is blocked: it is paused")), "[topic jobs group g]")
	expectEqual(t, len(klog.WarningAttrs("group g of topic jobs starts at offset 5")), 0)
}
