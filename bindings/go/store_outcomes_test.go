package klog_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func endAs(name string, store *klog.Store, job *klog.Message) error {
	switch name {
	case "return":
		return nil
	case "fail":
		return errors.New("no route")
	case "full":
		return klog.ErrLogFull
	case "wrapped-full":
		return fmt.Errorf("cannot save the order: %w", klog.ErrNoSpace)
	case "wrapped-failure":
		return fmt.Errorf("cannot save the order: %w", klog.ErrBusy)
	case "stray-cancellation":
		return context.Canceled
	case "retry":
		return job.Retry("")
	case "reject":
		return job.Reject("")
	case "postpone":
		return job.Postpone(0)
	case "transaction":
		return store.Update(ctx, func(tx *klog.Tx) error { return tx.Ack(job) })
	default:
		panic(name)
	}
}

func TestEachOutcomeOfAHandlerHasTheEffectInTheTable(t *testing.T) {
	expected := map[string]string{}
	for _, line := range strings.Split(string(must[[]byte](t)(os.ReadFile("../../tests/data/handler-outcomes.txt"))), "\n") {
		if name, attempts, _ := strings.Cut(line, " "); name != "#" && name != "" {
			expected[name] = attempts
		}
	}
	for _, timeLimit := range []time.Duration{0, time.Hour} {
		output := captureLog(t)
		store := storeAt(t, t.TempDir(), nil)
		jobs := topicOf(t, store, "jobs", klog.KindQueue, slices.Collect(maps.Keys(expected))...)
		var mu sync.Mutex
		runs := map[string]string{}
		expectError(t, jobs.Work(within(t), "g", 4, func(_ context.Context, job *klog.Message) error {
			mu.Lock()
			defer mu.Unlock()
			name := string(job.Value)
			if runs[name] += strconv.Itoa(job.Attempt); len(runs[name]) > 1 {
				return nil
			}
			return endAs(name, store, job)
		}, &klog.SubscribeOptions{Attempts: 2, Delays: []time.Duration{0}, TimeLimit: timeLimit, StopAtEnd: true}), nil)
		expectEqual(t, fmt.Sprint(runs), fmt.Sprint(expected))
		expectError(t, store.Close(), nil)
		output.expect(t, "failed: no route", 1)
		output.expect(t, "so it is a dead letter", 1)
	}
}

func TestAHandlerMayUseSpaceThatAFullQueueLeaves(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	full, _ := fullQueue(t, store)
	send := func(ctx context.Context) error {
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := full.Send(short, nil, make([]byte, 16000))
		return err
	}
	for send(ctx) == nil {
		t.Log("a smaller record still fits")
	}
	jobs := topicOf(t, store, "jobs", klog.KindQueue, "a")
	expectError(t, jobs.Work(within(t), "g", 1, func(ctx context.Context, _ *klog.Message) error {
		if err := send(ctx); err != nil {
			t.Error(err)
		}
		return nil
	}, &klog.SubscribeOptions{StopAtEnd: true}), nil)
}

func TestAHandlerThatEndsItsGoroutineCostsAnAttempt(t *testing.T) {
	captureLog(t)
	for _, timeLimit := range []time.Duration{0, time.Hour} {
		jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "a")
		err := jobs.Work(within(t), "g", 1, func(context.Context, *klog.Message) error {
			runtime.Goexit()
			return nil
		}, &klog.SubscribeOptions{Attempts: 1, TimeLimit: timeLimit})
		expectEqual(t, strings.Contains(fmt.Sprint(err), "Goexit"), true)
		expectEqual(t, unread(t, jobs.DeadLetters("g"), ""), "a")
	}
}

func TestHungHandlersAreReplacedUpToABound(t *testing.T) {
	captureLog(t)
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, slices.Repeat([]string{"v"}, 50)...)
	released := make(chan struct{})
	defer close(released)
	var count atomic.Int64
	err := jobs.Work(within(t), "g", 16, func(context.Context, *klog.Message) error {
		count.Add(1)
		<-released
		return nil
	}, &klog.SubscribeOptions{Attempts: 1, TimeLimit: 10 * time.Millisecond})
	expectError(t, err, klog.ErrTimedOut)
	expectEqual(t, strings.Contains(err.Error(), "of jobs-0") && count.Load() >= 32 && count.Load() < 48, true)
}

func TestOnlyAnotherCallerEndsTheContextOfADiscardedJob(t *testing.T) {
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "own", "other")
	running := klog.JobFilter{Group: "g", State: klog.JobRunning}
	var ended []string
	err := jobs.Work(within(t), "g", 1, func(own context.Context, job *klog.Message) error {
		caller, wait := ctx, time.Minute
		if string(job.Value) == "own" {
			caller, wait = own, 1500*time.Millisecond
		}
		if _, err := jobs.DiscardJobs(caller, running); err != nil {
			return err
		}
		select {
		case <-own.Done():
			ended = append(ended, string(job.Value))
		case <-time.After(wait):
		}
		return nil
	}, &klog.SubscribeOptions{StopAtEnd: true})
	expectEqual(t, err, nil)
	expectEqual(t, strings.Join(ended, " "), "other")
}

func TestAFailureAfterTheStopMakesNoDeadLetter(t *testing.T) {
	captureLog(t)
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "v")
	working, stop := context.WithCancel(within(t))
	defer stop()
	err := jobs.Work(working, "g", 1, func(context.Context, *klog.Message) error {
		stop()
		return errors.New("the connection pool is closed")
	}, &klog.SubscribeOptions{Attempts: 1})
	expectEqual(t, err, nil)
	expectEqual(t, must[int64](t)(jobs.Requeue(ctx, "g")), 0)
	expectEqual(t, must[int64](t)(jobs.DiscardJobs(ctx, klog.JobFilter{Group: "g", State: klog.JobWaiting})), 1)
}

func TestTheStopSparesALastAttemptThatHasATimeLimit(t *testing.T) {
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "v")
	working, stop := context.WithCancel(within(t))
	defer stop()
	attempts := 1
	err := jobs.Work(working, "g", 1, func(own context.Context, _ *klog.Message) error {
		stop()
		for attempts > 0 && own.Err() == nil {
			page, err := jobs.ListJobs(ctx, klog.JobFilter{Group: "g"}, "", 1)
			if err != nil {
				return err
			}
			attempts = page.Jobs[0].Attempts
		}
		return nil
	}, &klog.SubscribeOptions{Attempts: 1, TimeLimit: time.Minute})
	expectEqual(t, err, nil)
	expectEqual(t, attempts, 0)
}

func TestAPanicThatLeavesAReceiveLoopCostsAnAttempt(t *testing.T) {
	dir := t.TempDir()
	var attempts []int
	for _, end := range []string{"break", "panic", "panic and close", "break"} {
		func() {
			defer func() { _ = recover() }()
			store := must[*klog.Store](t)(klog.OpenStore(ctx, dir, nil))
			defer store.Close()
			queue := must[*klog.Topic](t)(store.Topic(ctx, "jobs", klog.KindQueue, nil))
			if attempts == nil {
				must[klog.Position](t)(queue.Send(ctx, nil, []byte("poison")))
			}
			options := &klog.SubscribeOptions{Work: true, Delays: []time.Duration{0}}
			jobs := must[*klog.Subscription](t)(queue.Subscribe(ctx, "mail", options))
			if end == "panic and close" {
				defer jobs.Close()
			}
			for job := range jobs.All(ctx) {
				attempts = append(attempts, job.Attempt)
				if end == "break" {
					break
				}
				panic(end)
			}
		}()
	}
	if !slices.Equal(attempts, []int{1, 1, 2, 3}) {
		t.Fatal(attempts)
	}
}
