package klog_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"runtime/pprof"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// The owner is stopped during each burst, so every call that enters the library keeps its thread, as during a slow sync.
func TestABurstOfCallsTakesABoundedNumberOfThreads(t *testing.T) {
	if serveAsOwner(t) {
		return
	}
	// Go ends no thread, so those of earlier tests would hide new ones.
	if os.Getenv("KLOG_TEST_BURST") == "" {
		child := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "KLOG_TEST_BURST=1", "GOMAXPROCS=2")
		output, err := child.CombinedOutput()
		t.Logf("%s", output)
		expectError(t, err, nil)
		return
	}
	const count = 1000
	dir := t.TempDir()
	owner := startOwner(t, dir)
	store := storeAt(t, dir, &klog.StoreOptions{DeferSync: true})
	stock, queue := topicOf(t, store, "stock", klog.KindTable), topicOf(t, store, "queue", klog.KindQueue)
	must[[]klog.Position](t)(queue.SendRecords(ctx, make([]klog.Record, count)...))
	var jobs []*klog.Message
	for worker := subscribed(t, queue, "g", &klog.SubscribeOptions{Work: true}); len(jobs) < count; {
		jobs = append(jobs, must[[]*klog.Message](t)(worker.ReceiveMany(within(t), count))...)
	}
	update := func(keys int) func(int) error {
		return func(n int) error {
			return store.Update(ctx, func(tx *klog.Tx) error { return increment(tx, stock, strconv.Itoa(n%keys)) })
		}
	}
	// The limits leave room for the runtime's own threads. They rise, because the count never falls.
	for _, burst := range []struct {
		name  string
		limit int
		call  func(int) error
	}{
		{"get", 100, func(int) error { return errorOf(stock.Get(ctx, []byte("k"))) }},
		{"count keys", 100, func(int) error { return errorOf(stock.CountKeys(ctx, klog.KeyRange{})) }},
		{"status", 100, func(int) error { return errorOf(store.Status(ctx)) }},
		{"answer", 100, func(n int) error {
			if n%2 == 0 {
				return jobs[n].Postpone(time.Hour)
			}
			return jobs[n].Ack()
		}},
		{"declare", 100, func(int) error { return errorOf(store.Topic(ctx, "queue", klog.KindQueue, nil)) }},
		{"resume", 100, func(int) error { return queue.ResumeGroup(ctx, "g") }},
		{"requeue", 100, func(int) error { return errorOf(queue.Requeue(ctx, "g")) }},
		{"discard", 100, func(int) error {
			return errorOf(queue.DiscardJobs(ctx, klog.JobFilter{Group: "g", State: klog.JobDead}))
		}},
		{"subscribe", 100, func(int) error { return errorOf(stock.Subscribe(ctx, "", nil)) }},
		{"update one key", 270, update(1)},
		{"update 50 keys", 270, update(50)},
		{"update different keys", 270, update(count)},
		{"send", 270, func(n int) error { return errorOf(stock.Send(ctx, []byte(strconv.Itoa(n)), nil)) }},
	} {
		expectError(t, stopProcess(owner), nil)
		var begun, ended sync.WaitGroup
		failures := make([]error, count)
		begun.Add(count)
		ended.Add(count)
		for n := range count {
			go func() {
				defer ended.Done()
				begun.Done()
				failures[n] = burst.call(n)
			}()
		}
		begun.Wait()
		expectError(t, owner.Signal(syscall.SIGCONT), nil)
		ended.Wait()
		expectError(t, errors.Join(failures...), nil)
		threads := pprof.Lookup("threadcreate").Count()
		t.Logf("%s: %d threads", burst.name, threads)
		if threads > burst.limit {
			t.Errorf("%s: more than %d threads", burst.name, burst.limit)
		}
	}
}

// A goroutine that waits in the library for other goroutines can stop the whole program: see storeEvents.run.
func TestAnIdleStoreWaitsInThePoller(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		queue := topicOf(t, store, "t", klog.KindQueue)
		from := subscribed(t, queue, "g", nil)
		stacks := make([]byte, 4<<20)
		for range 3 {
			woken := started(func() error { return errorOf(from.Receive(within(t))) })
			awaitParked(t, 1)
			reach(t, func() bool {
				return !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("_Cfunc_klog_store_events"))
			})
			must[klog.Position](t)(queue.Send(ctx, nil, []byte("v")))
			expectError(t, <-woken, nil)
		}
	})
}
