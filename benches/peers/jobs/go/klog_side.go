package main

import (
	"context"
	"sync"

	klog "klog/bindings/go"
)

type klogQueue struct {
	store   *klog.Store
	topic   *klog.Topic
	stop    context.CancelFunc
	working sync.WaitGroup
}

// openKlog needs no role, because the first process to open a store is its owner.
func openKlog(mode, _ string) queue {
	store := must(klog.OpenStore(ctx, "store", &klog.StoreOptions{DeferSync: mode == "deferred"}))
	return &klogQueue{store: store, topic: must(store.Topic(ctx, "jobs", klog.KindQueue, nil)), stop: func() {}}
}

func (q *klogQueue) send(job []byte) { must(q.topic.Send(ctx, nil, job)) }

func (q *klogQueue) sendBatch(jobs [][]byte) {
	var batch []klog.Record
	for _, job := range jobs {
		batch = append(batch, klog.Record{Value: job})
	}
	must(q.topic.SendRecords(ctx, batch...))
}

func (q *klogQueue) work(workers int, handle func([]byte)) {
	handler := func(_ context.Context, job *klog.Message) error {
		handle(job.Value)
		return nil
	}
	running, stop := context.WithCancel(ctx)
	q.stop = stop
	q.working.Go(func() { check(q.topic.Work(running, "workers", workers, handler, nil)) })
}

func (q *klogQueue) unfinished() int {
	return int(must(q.store.Status(ctx)).Topics["jobs"].Groups["workers"].Lag)
}

func (q *klogQueue) close() {
	q.stop()
	q.working.Wait()
	check(q.store.Close())
}
