package klog_test

import (
	"context"
	"errors"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestAUniqueSendIsDroppedWhileItsKeyHasAWaitingJob(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		jobs := must[*klog.Topic](t)(store.Topic(ctx, "jobs", klog.KindQueue, &klog.TopicOptions{Groups: []string{"g"}}))
		job, other := klog.Record{Key: []byte("k")}, klog.Record{Key: []byte("other")}
		expectTrue(t, must[bool](t)(jobs.SendUnique(ctx, job)), "the first is stored")
		expectTrue(t, !must[bool](t)(jobs.SendUnique(ctx, job)), "the second is dropped")

		stored := must[[]klog.Position](t)(store.UpdateWithPositions(ctx, func(tx *klog.Tx) error {
			return errors.Join(tx.SendUnique(jobs, job), tx.SendUnique(jobs, other))
		}))
		expectEqual(t, [2]int64{stored[0].Offset, stored[1].Offset}, [2]int64{-1, 1})

		endAfterFiring := func(when klog.When) int64 {
			must[bool](t)(jobs.SendLater(ctx, job, when, "id"))
			expectEqual(t, must[int64](t)(jobs.RetryJobs(ctx, klog.JobFilter{ID: "id"})), 1)
			return must[[]klog.Position](t)(jobs.EndOffsets(ctx))[0].Offset
		}
		yearly := klog.Cron("0 7 1 1 *", "Europe/Berlin")
		expectEqual(t, endAfterFiring(yearly.Unique()), 2)
		expectEqual(t, endAfterFiring(yearly), 3)

		expectError(t, errorOf(jobs.SendUnique(ctx, klog.Record{})), klog.ErrInvalidArgument)
		expectError(t, errorOf(topicOf(t, store, "table", klog.KindTable).SendUnique(ctx, job)), klog.ErrInvalidArgument)
	})
}

func TestAUniqueSendWaitsForSpace(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		topic, _ := fullQueue(t, store)
		job := klog.Record{Key: []byte("last"), Value: bulky}
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		expectError(t, errorOf(topic.SendUnique(brief, job)), klog.ErrLogFull)
		sender := started(func() error { return errorOf(topic.SendUnique(within(t), job)) })
		awaitParked(t, 1)
		from := subscribed(t, topic, "slow", nil)
		for message := received(t, from); message.Key == nil; message = received(t, from) {
			expectError(t, message.Ack(), nil)
		}
		expectError(t, <-sender, nil)
	})
}
