package klog_test

import (
	"testing"
	"time"

	klog "klog/bindings/go"
)

func expectTrue(t *testing.T, holds bool, about any) {
	t.Helper()
	if !holds {
		t.Fatalf("unexpected: %+v", about)
	}
}

func TestSendsForLater(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	jobs := topicOf(t, store, "jobs", klog.KindQueue)
	was := must[bool](t)
	due := time.Now().Add(20 * time.Millisecond)
	expectTrue(t, !was(jobs.SendLater(ctx, klog.Record{Key: []byte("k"), Value: []byte("v")}, klog.At(due), "")), "no id")
	job := received(t, subscribed(t, jobs, "", nil))
	expectTrue(t, string(job.Key) == "k" && string(job.Value) == "v" && !time.Now().Before(due), job)

	expectTrue(t, !was(jobs.SendLater(ctx, klog.Record{}, klog.After(time.Hour), "-")), "new id")
	expectError(t, store.Update(ctx, func(tx *klog.Tx) error {
		expectTrue(t, was(tx.CancelSend(jobs, "-")), "pending")
		_, err := tx.SendLater(jobs, klog.Record{Value: []byte{}}, klog.Every(time.Hour), "-")
		return err
	}), nil)
	info := must[klog.JobPage](t)(jobs.ListJobs(ctx, klog.JobFilter{}, "", 10)).Jobs[0]
	expectTrue(t, info.ID == "-" && info.Key == nil && info.Value != nil && info.Schedule == "every 1h" && info.Due.After(due), info)
	expectTrue(t, was(jobs.CancelSend(ctx, "-")) && !was(jobs.CancelSend(ctx, "-")), "cancel")

	expectTrue(t, !was(jobs.SendLater(ctx, klog.Record{}, klog.Cron("0 7 1 1 *", "Europe/Berlin"), "s")), "cron")
	_, err := jobs.SendLater(ctx, klog.Record{}, klog.Cron("@daily", "Mars/Olympus"), "s")
	expectError(t, err, klog.ErrInvalidArgument)
	_, err = jobs.SendLater(ctx, klog.Record{}, klog.After(0), "a\x00b")
	expectError(t, err, klog.ErrInvalidArgument)
}

func TestSingleJobs(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	jobs := topicOf(t, store, "jobs", klog.KindQueue, "a", "b")
	must[klog.Position](t)(jobs.Send(ctx, []byte("k"), []byte("c")))
	worker := subscribed(t, jobs, "g", &klog.SubscribeOptions{Work: true})
	expectError(t, received(t, worker).Reject("bad\tinput"), nil)
	expectError(t, jobs.RenameGroup(ctx, "g", "h"), klog.ErrBusy)
	expectError(t, worker.Close(), nil)

	page := must[klog.JobPage](t)(jobs.ListJobs(ctx, klog.JobFilter{Group: "g"}, "", 2))
	dead := must[klog.JobPage](t)(jobs.ListJobs(ctx, klog.JobFilter{Group: "g"}, page.Next, 2)).Jobs[0]
	expectTrue(t, dead.ID == "0:0" && dead.State == klog.JobDead && dead.Error == "bad\tinput" && dead.Attempts == 1, dead)
	count := must[int64](t)
	expectTrue(t, count(jobs.RetryJobs(ctx, klog.JobFilter{Group: "g", ID: dead.ID})) == 1, "retry")
	expectTrue(t, count(jobs.DiscardJobs(ctx, klog.JobFilter{Group: "g", Key: []byte("k")})) == 1, "discard")

	expectError(t, jobs.PauseGroup(ctx, "g"), nil)
	expectError(t, jobs.RenameGroup(ctx, "g", "h"), nil)
	group := func() klog.GroupStatus {
		return must[klog.StoreStatus](t)(store.Status(ctx)).Topics["jobs"].Groups["h"]
	}
	expectTrue(t, group().Blocker == "it is paused" && group().Waiting == 2, group())
	expectError(t, jobs.ResumeGroup(ctx, "h"), nil)
	expectTrue(t, group().Blocker == "", group())
}

func TestTheStatusCountsJobs(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	worker := subscribed(t, topicOf(t, store, "jobs", klog.KindQueue, "good", "bad"), "g", &klog.SubscribeOptions{Work: true})
	expectError(t, received(t, worker).Ack(), nil)
	expectError(t, received(t, worker).Reject("bad input"), nil)
	status := must[klog.DetailedStatus](t)(store.DetailedStatus(ctx))
	group := status.Topics["jobs"].Groups["g"]
	expectTrue(t, group.OldestDue == 0 && group.FinishedJobs == 1 && group.FailedAttempts == 1 && group.DeadLetters == 1, group)
	expectTrue(t, status.FullRatio >= 0 && status.FullRatio <= 1, status.FullRatio)
}
