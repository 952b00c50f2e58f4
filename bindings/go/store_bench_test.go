package klog_test

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// A job must cost about the same CPU however many workers wait for it.
func BenchmarkIdleWorkers(b *testing.B) {
	for _, workers := range []int{1, 80} {
		b.Run(fmt.Sprint(workers), func(b *testing.B) { benchmarkJobs(b, workers) })
	}
}

func benchmarkJobs(b *testing.B, workers int) {
	store := must[*klog.Store](b)(klog.OpenStore(ctx, b.TempDir(), nil))
	defer store.Close()
	queue := must[*klog.Topic](b)(store.Topic(ctx, "q", klog.KindQueue, nil))
	handled := make(chan struct{})
	handle := func(context.Context, *klog.Message) error {
		handled <- struct{}{}
		return nil
	}
	working, stop := context.WithCancel(ctx)
	done := started(func() error { return queue.Work(working, "w", workers, handle, nil) })
	time.Sleep(100 * time.Millisecond)
	before := processCPU(b)
	for b.Loop() {
		must[klog.Position](b)(queue.Send(ctx, nil, []byte("job")))
		<-handled
		time.Sleep(3 * time.Millisecond)
	}
	b.ReportMetric(float64((processCPU(b)-before).Microseconds())/float64(b.N), "CPU-µs/job")
	stop()
	<-done
}

func processCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// The allocations are the binding's cost of a job. They do not vary with the machine's load.
func BenchmarkBacklog(b *testing.B) {
	for _, workers := range []int{1, 8} {
		b.Run(fmt.Sprint(workers), func(b *testing.B) { benchmarkBacklog(b, workers) })
	}
}

func benchmarkBacklog(b *testing.B, workers int) {
	store := must[*klog.Store](b)(klog.OpenStore(ctx, b.TempDir(), &klog.StoreOptions{DeferSync: true}))
	defer store.Close()
	queue := must[*klog.Topic](b)(store.Topic(ctx, "q", klog.KindQueue, nil))
	for batch := range slices.Chunk(slices.Repeat([]klog.Record{{Value: make([]byte, 200)}}, b.N), 100) {
		if _, err := queue.SendRecords(ctx, batch...); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	before := processCPU(b)
	if err := queue.Work(ctx, "w", workers, func(context.Context, *klog.Message) error { return nil }, toEnd); err != nil {
		b.Fatal(err)
	}
	b.StopTimer()
	b.ReportMetric(float64(processCPU(b)-before)/float64(b.N), "CPU-ns/op")
}
