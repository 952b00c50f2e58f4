package klog_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestDrainRunsTheDueJobsAndTheirSends(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		jobs := topicOf(t, store, "jobs", klog.KindQueue, "first")
		var seen []string
		handle := func(ctx context.Context, job *klog.Message) error {
			seen = append(seen, string(job.Value))
			switch string(job.Value) {
			case "first":
				return errorOf(jobs.Send(ctx, make([]byte, 600<<10), []byte("large")))
			case "large":
				must[bool](t)(jobs.SendLater(ctx, klog.Record{Value: []byte("later")}, klog.After(time.Hour), ""))
				return errorOf(jobs.SendLater(ctx, klog.Record{Value: []byte("due")}, klog.After(0), ""))
			}
			return job.Reject("its own answer")
		}
		expectEqual(t, must[int64](t)(jobs.Drain(within(t), "g", handle, nil)), 3)
		expectEqual(t, must[int64](t)(jobs.Drain(within(t), "g", handle, nil)), 0)
		expectEqual(t, strings.Join(seen, " "), "first large due")
		expectError(t, errorOf(jobs.Drain(ctx, "g", nil, nil)), klog.ErrInvalidArgument)
	})
}

func TestTheFirstFailureInDrainCostsAnAttemptAndReachesTheCaller(t *testing.T) {
	failure := errors.New("refused")
	slow := &klog.SubscribeOptions{Delays: []time.Duration{time.Hour}}
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		for name, each := range map[string]struct {
			fail               klog.Handler
			returned, panicked any
		}{
			"error": {func(context.Context, *klog.Message) error { return failure }, failure, nil},
			"panic": {func(context.Context, *klog.Message) error { panic(failure) }, nil, failure},
			"exit":  {func(context.Context, *klog.Message) error { runtime.Goexit(); return nil }, nil, nil},
		} {
			jobs := topicOf(t, store, name, klog.KindQueue, "bad", "good")
			var returned any
			panicked := make(chan any)
			go func() {
				defer func() { panicked <- recover() }()
				_, returned = jobs.Drain(ctx, "g", each.fail, slow)
			}()
			expectEqual(t, <-panicked, each.panicked)
			expectEqual(t, returned, each.returned)

			succeed := func(context.Context, *klog.Message) error { return nil }
			expectEqual(t, must[int64](t)(jobs.Drain(within(t), "g", succeed, slow)), 1)
			left := must[klog.JobPage](t)(jobs.ListJobs(ctx, klog.JobFilter{Group: "g"}, "", 10)).Jobs
			expectTrue(t, len(left) == 1 && left[0].Attempts == 1 && left[0].State == klog.JobDelayed, name)
		}
	})
}

func TestDrainIgnoresTheTimeLimit(t *testing.T) {
	limited := &klog.SubscribeOptions{TimeLimit: time.Millisecond, Delays: []time.Duration{0}}
	slow := func(context.Context, *klog.Message) error { time.Sleep(200 * time.Millisecond); return nil }
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		jobs := topicOf(t, store, "jobs", klog.KindQueue, "slow")
		expectEqual(t, must[int64](t)(jobs.Drain(within(t), "g", slow, limited)), 1)
	})
}
