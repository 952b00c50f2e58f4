package klog_test

import (
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestTickIgnoresNowWithTheSystemClock(t *testing.T) {
	manager := opened(t, &klog.Options{NoBackground: true, Config: klog.Config{"log.initial.task.delay.ms": "0"}})
	log := appendValues(t, logOf(t, manager, klog.Config{"retention.ms": "3600000"}), "v")
	for _, now := range []time.Time{time.Now(), time.Now().AddDate(1, 0, 0), {}} {
		must[time.Time](t)(manager.Tick(now))
	}
	expectEqual(t, must[klog.LogInfo](t)(log.Info()).LogStartOffset, 0)
}

// The initial delay of the periodic tasks is longer than the wait, so only flush.ms can cause the sync.
func TestFlushMsSyncsInTheBackground(t *testing.T) {
	manager := opened(t, &klog.Options{Config: klog.Config{"log.initial.task.delay.ms": "3600000"}})
	log := logOf(t, manager, klog.Config{"flush.ms": "100"})
	for offset := range int64(3) {
		appendValues(t, log, "v")
		expectEqual(t, must[int64](t)(log.Wait(within(t), klog.WaitDurable, offset)), offset+1)
	}
}

func TestTickFollowsTheScheduleOfFlushMs(t *testing.T) {
	start := time.UnixMilli(t0)
	manager := opened(t, &klog.Options{Clock: start})
	log := appendValues(t, logOf(t, manager, klog.Config{"flush.ms": "100"}), "v")
	next := must[time.Time](t)(manager.Tick(start))
	if next.Sub(start) > 100*time.Millisecond {
		t.Fatalf("the next task is due after %v", next.Sub(start))
	}
	must[time.Time](t)(manager.Tick(next))
	expectEqual(t, must[klog.LogInfo](t)(log.Info()).RecoveryPoint, 1)
}
