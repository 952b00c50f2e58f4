package klog_test

import (
	"context"
	"fmt"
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
