// Replication keeps three replicas of a log in one process. It replaces a crashed leader, truncates the records that
// only that leader had, and adds a follower that is behind the log start. docs/using/replication.md explains the steps.
//
// Usage: replication DIR
//
// The replicas are in a new folder of DIR, which is removed at the end.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	klog "klog/bindings/go"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// replica is a log in a directory of its own.
type replica struct {
	*klog.Log
	manager *klog.Manager
}

func open(dir string) replica {
	manager := must(klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true, HighWatermarkFromCheckpoint: true}))
	return replica{must(manager.Log("orders", 0, &klog.LogOptions{Create: true})), manager}
}

func becomeLeader(leader replica, epoch int32) {
	check(leader.AssignEpoch(epoch, must(leader.EndOffset())))
}

func produce(leader replica, epoch int32, batch []klog.Record) {
	must(leader.Append(batch, &klog.AppendOptions{LeaderEpoch: &epoch, Durability: klog.Fsync}))
}

// catchUp copies the leader's batches up to its log end.
func catchUp(follower, leader replica, epoch int32) {
	for {
		own := must(follower.Info())
		from := max(own.LogEndOffset, own.LogStartOffset)
		// Unchecked is right here: AppendRaw validates the batches, and each fetch starts at the follower's own log end.
		fetch := must(leader.FetchUnchecked(ctx, from, &klog.ReadOptions{LeaderEpoch: &epoch, MaxBytes: 1 << 20}))
		options := klog.AppendOptions{Origin: klog.Replication, LeaderEpoch: &epoch, Durability: klog.Fsync}
		appended := must(follower.AppendRaw(fetch.Bytes(), &options))
		check(fetch.Close())
		if appended.LastOffset == -1 {
			return
		}
	}
}

// commit moves the high watermark to the end of what all in-sync replicas have.
func commit(leader replica, inSync ...replica) {
	watermark := must(leader.EndOffset())
	for _, follower := range inSync {
		watermark = min(watermark, must(follower.EndOffset()))
	}
	must(leader.RaiseHighWatermark(watermark))
	for _, follower := range inSync {
		must(follower.SetHighWatermark(watermark))
	}
}

// divergence returns the end of the records that both replicas have, or 0 if the follower is empty.
func divergence(follower, leader replica) int64 {
	epoch := must(follower.Info()).LatestEpoch
	for epoch >= 0 {
		leaderEpoch, leaderEnd, err := leader.OffsetForEpoch(epoch)
		check(err)
		if leaderEpoch == -1 {
			log.Fatalf("the leader is outdated: the follower has epoch %d", epoch)
		}
		ownEpoch, ownEnd, err := follower.OffsetForEpoch(leaderEpoch)
		check(err)
		if ownEpoch == leaderEpoch {
			return min(ownEnd, leaderEnd)
		}
		epoch = ownEpoch
	}
	return 0
}

// becomeFollower removes the records that the leader does not have.
func becomeFollower(follower, leader replica) {
	commonEnd, start := divergence(follower, leader), must(leader.Info()).LogStartOffset
	if commonEnd > start {
		must(follower.TruncateExactly(commonEnd))
		return
	}
	first := must(leader.Fetch(ctx, klog.FromEarliest, &klog.ReadOptions{MaxBytes: 1}))
	defer first.Close()
	check(follower.TruncateFully(min(first.FirstOffset(), start), start))
}

// truncateInsideABatch shows what the two truncations do to the records before their offset.
func truncateInsideABatch(scratch replica) {
	produce(scratch, 1, records("a", "b", "c")) // one batch, offsets 0 to 2
	_, err := scratch.TruncateExactly(2)
	var refused *klog.Error
	if errors.As(err, &refused) && refused.Status == klog.ErrOffsetOutOfRange {
		fmt.Println("refused: the batch starts at", refused.Offset) // 0
	}
	must(scratch.TruncateTo(2)) // removes c, and also a and b
	show("truncated to 2", scratch)
}

func records(values ...string) []klog.Record {
	batch := make([]klog.Record, len(values))
	for i, value := range values {
		batch[i].Value = []byte(value)
	}
	return batch
}

func show(step string, r replica) {
	var values []string
	for record, err := range r.Records(ctx, klog.FromEarliest) {
		check(err)
		values = append(values, string(record.Value))
	}
	info := must(r.Info())
	fmt.Printf("%s: start %d, watermark %d, end %d, epoch %d, %v\n",
		step, info.LogStartOffset, info.HighWatermark, info.LogEndOffset, info.LatestEpoch, values)
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: replication DIR")
		os.Exit(2)
	}
	check(os.MkdirAll(os.Args[1], 0o755))
	root := must(os.MkdirTemp(os.Args[1], "replicas."))
	one, two, three := open(filepath.Join(root, "1")), open(filepath.Join(root, "2")), open(filepath.Join(root, "3"))

	// Replica 1 leads, and all three store the first batch.
	becomeLeader(one, 1)
	produce(one, 1, records("a", "b", "c"))
	catchUp(two, one, 1)
	catchUp(three, one, 1)
	commit(one, two, three)
	show("2 follows 1", two)

	// Replica 3 shuts down. Replica 1 crashes before anyone has fetched its next batch.
	check(three.manager.Close())
	produce(one, 1, records("x", "y"))
	check(one.manager.Checkpoint())
	check(one.manager.Abandon())

	// Replica 2 takes over, and stores other records at those offsets.
	becomeLeader(two, 2)
	produce(two, 2, records("d", "e", "f"))
	one = open(filepath.Join(root, "1"))
	show("1 restarts", one)
	becomeFollower(one, two)
	catchUp(one, two, 2)
	commit(two, one)
	show("1 follows 2", one)

	// The leader deletes a record that replica 3 has never fetched.
	must(two.DeleteRecords(4))
	three = open(filepath.Join(root, "3"))
	show("3 restarts", three)
	becomeFollower(three, two)
	catchUp(three, two, 2)
	commit(two, one, three)
	show("3 follows 2", three)

	scratch := open(filepath.Join(root, "scratch"))
	truncateInsideABatch(scratch)

	for _, r := range []replica{one, two, three, scratch} {
		check(r.manager.Close())
	}
	check(os.RemoveAll(root))
}
