package klog_test

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"testing"

	klog "klog/bindings/go"
)

func TestAckManyAcknowledgesEveryPartition(t *testing.T) {
	for _, isWorker := range []bool{false, true} {
		t.Run(fmt.Sprint("work=", isWorker), func(t *testing.T) {
			asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
				records := numbered(40)
				records[20].Value = oversized
				queue := partitioned(t, store, "t", klog.KindQueue, 4, records...)
				opts := &klog.SubscribeOptions{StopAtEnd: true, Work: isWorker}
				from := subscribed(t, queue, "g", opts)
				all, keys := []*klog.Message{received(t, from)}, map[string]bool{}
				for len(all) < 40 {
					batch := must[[]*klog.Message](t)(from.ReceiveMany(within(t), 16))
					expectEqual(t, len(batch) >= 1 && len(batch) <= 16, true)
					all = append(all, batch...)
				}
				for _, message := range all {
					keys[string(message.Key)] = true
				}
				expectEqual(t, len(keys), 40)
				expectError(t, klog.AckMany(all), nil)
				expectError(t, from.Close(), nil)
				expectError(t, errorOf(subscribed(t, queue, "g", opts).ReceiveMany(within(t), 16)), io.EOF)
			})
		})
	}
}

func TestReceiveManyWaitsOnlyForTheFirstRecord(t *testing.T) {
	queue := topicOf(t, storeAt(t, t.TempDir(), nil), "t", klog.KindQueue)
	from := subscribed(t, queue, "g", nil)
	expectError(t, errorOf(from.ReceiveMany(ctx, 0)), klog.ErrInvalidArgument)
	waiting, cancel := context.WithCancel(ctx)
	done := started(func() error { return errorOf(from.ReceiveMany(waiting, 10)) })
	awaitParked(t, 1)
	cancel()
	expectError(t, <-done, context.Canceled)

	var batch []*klog.Message
	done = started(func() (err error) {
		batch, err = from.ReceiveMany(within(t), klog.NoLimit)
		return err
	})
	awaitParked(t, 1)
	must[[]klog.Position](t)(queue.SendRecords(ctx, numbered(3)...))
	expectError(t, <-done, nil)
	expectEqual(t, len(batch), 3)

	other := subscribed(t, topicOf(t, storeAt(t, t.TempDir(), nil), "t", klog.KindQueue, "v"), "g", nil)
	expectError(t, klog.AckMany(append(batch, received(t, other))), klog.ErrInvalidArgument)
	expectError(t, klog.AckMany(nil), nil)
}

// Such a job does not fit the buffer of the call that acknowledges the previous one, and reaches a worker that is already waiting.
func TestLargeJobsThatSendTheNextOneNeverStall(t *testing.T) {
	// Two collections drop the pooled buffers that earlier tests have enlarged.
	runtime.GC()
	runtime.GC()
	queue := topicOf(t, storeAt(t, t.TempDir(), nil), "t", klog.KindQueue)
	value := make([]byte, 300<<10)
	working, stop := context.WithCancel(within(t))
	defer stop()
	expectError(t, errorOf(queue.Send(ctx, nil, value)), nil)
	expectError(t, queue.Work(working, "g", 2, func(ctx context.Context, job *klog.Message) error {
		if job.Offset == 300 {
			stop()
			return nil
		}
		return errorOf(queue.Send(ctx, nil, value))
	}, nil), nil)
	expectError(t, working.Err(), context.Canceled)
}
