package klog_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// topicWith appends each value to the partition that its first character names, a second apart.
func topicWith(t *testing.T, manager *klog.Manager, values ...string) {
	for second, value := range values {
		log := must[*klog.Log](t)(manager.Log("t", int32(value[0]-'0'), &klog.LogOptions{Create: true}))
		must[int64](t)(log.AppendOne(nil, []byte(value), time.Unix(int64(1000+second), 0)))
		expectError(t, log.Close(), nil)
	}
}

func topicText(t *testing.T, manager *klog.Manager, opts klog.TopicCursorOptions) (text string) {
	expectError(t, manager.ReadTopic(ctx, "t", &opts, func(record klog.TopicRecord) error {
		text += fmt.Sprintf("%d@%d=%.2s ", record.Partition, record.Offset, record.Value)
		return nil
	}), nil)
	return text
}

func TestATopicIsReadInTurnsOrByTimeAndAGroupResumes(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	topicWith(t, manager, "1a", "0b"+strings.Repeat("x", 900_000), "1c", "0d")
	expectEqual(t, topicText(t, manager, klog.TopicCursorOptions{Merge: true}), "1@0=1a 0@0=0b 1@1=1c 0@1=0d ")
	period := klog.TopicCursorOptions{From: time.Unix(1001, 0), Until: time.Unix(1003, 0)}
	expectEqual(t, topicText(t, manager, period), "0@0=0b 1@1=1c ")

	group := klog.TopicCursorOptions{Group: "g", Merge: true}
	failure := errors.New("the handler failed")
	expectError(t, manager.ReadTopic(ctx, "t", &group, func(klog.TopicRecord) error { return failure }), failure)
	expectEqual(t, topicText(t, manager, group), "1@0=1a 0@0=0b 1@1=1c 0@1=0d ")
	topicWith(t, manager, "1e", "1f", "1g")
	log := must[*klog.Log](t)(manager.Log("t", 1, nil))
	must[int64](t)(log.DeleteRecords(4))
	var missed *klog.Error
	expectEqual(t, errors.As(manager.ReadTopic(ctx, "t", &group, nil), &missed), true)
	expectEqual(t, fmt.Sprint(missed.Status == klog.ErrOffsetOutOfRange, missed.Partition, missed.Offset, missed.Position), "true 1 2 2")
	expectEqual(t, topicText(t, manager, group), "1@4=1g ")

	_, err := must[*klog.TopicCursor](t)(manager.TopicCursor("t", &klog.TopicCursorOptions{Latest: true})).Next(ctx)
	expectError(t, err, io.EOF)
	_, err = manager.TopicCursor("other", nil)
	expectError(t, err, klog.ErrUnknownTopicOrPartition)
}

func TestAGroupThatStartsAtTheEndCommitsThatBeforeItWaits(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	topicWith(t, manager, "0a")
	log := must[*klog.Log](t)(manager.Log("t", 0, nil))
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	read := started(func() error {
		return manager.ReadTopic(waiting, "t", &klog.TopicCursorOptions{Group: "g", Latest: true, Follow: true}, nil)
	})
	deadline := within(t)
	for offset, _ := log.CommittedOffset("g"); offset != 1; offset, _ = log.CommittedOffset("g") {
		expectError(t, deadline.Err(), nil)
		time.Sleep(time.Millisecond)
	}
	cancel()
	expectError(t, <-read, context.Canceled)
}

func TestAFollowerOfATopicWaitsUntilARecordACancellationOrAClose(t *testing.T) {
	dir := t.TempDir()
	owner := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, nil))
	defer owner.Close()
	topicWith(t, owner, "0a")
	reader := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, &klog.Options{ReadOnly: true}))
	defer reader.Close()
	follow := func() *klog.TopicCursor {
		return must[*klog.TopicCursor](t)(reader.TopicCursor("t", &klog.TopicCursorOptions{Follow: true, Latest: true}))
	}
	cursor := follow()
	short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	expectError(t, errorOf(cursor.Next(short)), context.DeadlineExceeded)
	for _, value := range []string{"0b", "5c"} {
		var records []klog.TopicRecord
		read := started(func() (err error) {
			records, err = cursor.Next(within(t))
			return err
		})
		topicWith(t, owner, value)
		expectError(t, <-read, nil)
		expectEqual(t, string(records[0].Value), value)
	}
	for _, end := range []func() error{func() error { return cursor.Close() }, reader.Close} {
		cursor = follow()
		read := started(func() error { return errorOf(cursor.Next(within(t))) })
		time.Sleep(20 * time.Millisecond)
		expectError(t, end(), nil)
		expectError(t, <-read, klog.ErrClosed)
	}
}

func TestAHistoryKeepsWhatItsSourceDeletes(t *testing.T) {
	dir, history := t.TempDir(), t.TempDir()
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{dir}, nil))
	defer manager.Close()
	topicWith(t, manager, "0a", "0b")
	must[[]klog.Finding](t)(klog.BackupWith(ctx, dir, history, klog.BackupOptions{Keep: klog.KeepForever, Group: "h"}, nil))
	expectEqual(t, topicText(t, manager, klog.TopicCursorOptions{Group: "h"}), "")
	must[int64](t)(must[*klog.Log](t)(manager.Log("t", 0, nil)).DeleteRecords(2))
	topicWith(t, manager, "0c")
	must[[]klog.Finding](t)(klog.Backup(ctx, dir, history, nil))
	reader := must[*klog.Manager](t)(klog.Open(ctx, []string{history}, &klog.Options{ReadOnly: true}))
	defer reader.Close()
	expectEqual(t, topicText(t, reader, klog.TopicCursorOptions{}), "0@0=0a 0@1=0b 0@2=0c ")
	expectError(t, errorOf(klog.BackupWith(ctx, dir, history, klog.BackupOptions{Keep: -time.Hour}, nil)), klog.ErrInvalidArgument)
}

func TestWaitingTopicCursorsHoldNoThreads(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	topicWith(t, manager, "0a")
	const count = 100
	before := threads(t)
	var reads []<-chan error
	for range count {
		cursor := must[*klog.TopicCursor](t)(manager.TopicCursor("t", &klog.TopicCursorOptions{Follow: true, Latest: true}))
		defer cursor.Close()
		reads = append(reads, started(func() error { return errorOf(cursor.Next(within(t))) }))
		time.Sleep(time.Millisecond)
	}
	if added := threads(t) - before; added >= count/4 {
		t.Errorf("%d waits took %d threads", count, added)
	}
	topicWith(t, manager, "0b")
	for _, read := range reads {
		expectError(t, <-read, nil)
	}
}
