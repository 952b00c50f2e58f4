//go:build go1.25

package klog_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	klog "klog/bindings/go"
)

// inBubble fails if the fake clock stands still, which would otherwise hang the test.
func inBubble(t *testing.T, test func(*testing.T)) {
	defer time.AfterFunc(time.Minute, func() { panic("the clock of the bubble stands still") }).Stop()
	synctest.Test(t, test)
}

func TestTheClockOfABubbleRunsBesideAStoreAndAManager(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
		defer manager.Close()
		jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "a")
		start := time.Now()
		expectError(t, jobs.Work(t.Context(), "g", 1, func(context.Context, *klog.Message) error {
			time.Sleep(time.Minute)
			return nil
		}, toEnd), nil)
		time.Sleep(time.Hour)
		synctest.Wait()
		expectEqual(t, time.Since(start), time.Hour+time.Minute)
	})
}

// A worker's jobs share a timer. It fires during the second job, which is not yet due, and again in the third.
func TestEachJobIsCheckedHalfASecondAfterItsOwnStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "quick", "quick", "revoked", "revoked", "quick")
		var quick []context.Context
		var waits []time.Duration
		expectError(t, jobs.Work(t.Context(), "g", 1, func(own context.Context, job *klog.Message) error {
			start := time.Now()
			if string(job.Value) == "quick" {
				quick = append(quick, own)
				time.Sleep(300 * time.Millisecond)
				return nil
			}
			child, cancel := context.WithTimeout(own, time.Minute)
			defer cancel()
			_, err := jobs.DiscardJobs(ctx, klog.JobFilter{Group: "g", State: klog.JobRunning})
			<-child.Done()
			waits = append(waits, time.Since(start))
			for _, ended := range []context.Context{own, child} {
				if cause := fmt.Sprint(context.Cause(ended)); !strings.Contains(cause, "discarded") {
					t.Errorf("the cause is %s", cause)
				}
			}
			return err
		}, toEnd), nil)
		expectEqual(t, fmt.Sprint(waits), "[500ms 500ms]")
		expectEqual(t, len(quick), 3)
		for _, own := range quick {
			expectError(t, own.Err(), nil)
		}
	})
}

func TestAStoreIsSharedWithBubbles(t *testing.T) {
	var store *klog.Store
	var jobs *klog.Topic
	var audit *klog.Subscription
	dir := t.TempDir()
	// The store makes the send in real time, while the receive waits.
	roundTrip := func(t *testing.T) {
		must[bool](t)(jobs.SendLater(t.Context(), klog.Record{Value: []byte("v")}, klog.After(20*time.Millisecond), ""))
		must[*klog.Message](t)(audit.Receive(t.Context()))
	}
	inBubble(t, func(t *testing.T) {
		store = must[*klog.Store](t)(klog.OpenStore(t.Context(), dir, nil))
		jobs = topicOf(t, store, "jobs", klog.KindQueue)
		audit = subscribed(t, jobs, "audit", nil)
		roundTrip(t)
	})
	roundTrip(t)
	inBubble(t, roundTrip)
	roundTrip(t)
	inBubble(t, func(t *testing.T) { expectError(t, store.Close(), nil) })
}

func TestTransactionsThatSleepInABubbleFinish(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		store := storeAt(t, t.TempDir(), nil)
		stock := topicOf(t, store, "stock", klog.KindTable)
		updateTogether(t, store, 4, func(tx *klog.Tx, _ int) error { return increment(tx, stock, "k") })
		expectEqual(t, string(must[*klog.Message](t)(stock.Get(ctx, []byte("k"))).Value), "4")
	})
}

func TestAWaitInABubbleLeavesASharedManagerUsable(t *testing.T) {
	log := logOf(t, opened(t, nil), nil)
	waitForAppend := func(t *testing.T, offset int64) {
		ended := started(func() error { return errorOf(log.Wait(t.Context(), klog.WaitLogEnd, offset)) })
		for klog.Waiting(log) == 0 {
			runtime.Gosched()
		}
		expectError(t, errorOf(log.AppendOne(nil, []byte("v"), time.Time{})), nil)
		expectError(t, <-ended, nil)
	}
	inBubble(t, func(t *testing.T) { waitForAppend(t, 0) })
	waitForAppend(t, 1)
}
