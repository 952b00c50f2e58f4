package klog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	klog "klog/bindings/go"
)

var toEnd = &klog.SubscribeOptions{StopAtEnd: true}

func storeAt(t *testing.T, dir string, opts *klog.StoreOptions) *klog.Store {
	store := must[*klog.Store](t)(klog.OpenStore(within(t), dir, opts))
	t.Cleanup(func() { expectError(t, store.Close(), nil) })
	return store
}

func topicOf(t *testing.T, store *klog.Store, name string, kind klog.TopicKind, values ...string) *klog.Topic {
	t.Helper()
	topic := must[*klog.Topic](t)(store.Topic(ctx, name, kind, nil))
	for _, value := range values {
		must[klog.Position](t)(topic.Send(within(t), nil, []byte(value)))
	}
	return topic
}

func subscribed(t *testing.T, topic *klog.Topic, group string, opts *klog.SubscribeOptions) *klog.Subscription {
	t.Helper()
	return must[*klog.Subscription](t)(topic.Subscribe(ctx, group, opts))
}

func received(t *testing.T, from *klog.Subscription) *klog.Message {
	t.Helper()
	return must[*klog.Message](t)(from.Receive(within(t)))
}

// unread joins the values that a group has not acknowledged.
func unread(t *testing.T, topic *klog.Topic, group string) string {
	t.Helper()
	from := subscribed(t, topic, group, toEnd)
	defer from.Close()
	var values []string
	for message, err := range from.All(within(t)) {
		expectError(t, err, nil)
		values = append(values, string(message.Value))
	}
	return strings.Join(values, " ")
}

func errorOf[T any](_ T, err error) error { return err }

func started(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	return done
}

// awaitParked returns when this many calls wait for an event of a store.
func awaitParked(t *testing.T, count int) {
	t.Helper()
	stacks, limit := make([]byte, 4<<20), within(t)
	for bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("[select]:\nklog/bindings/go.(*storeEvents).await")) < count {
		expectError(t, limit.Err(), nil)
		time.Sleep(5 * time.Millisecond)
	}
}

var bulky = make([]byte, 64<<10)

// fullQueue returns a queue that the group "slow" has filled, and the error of the send that gave up.
func fullQueue(t *testing.T, store *klog.Store) (*klog.Topic, error) {
	topic := must[*klog.Topic](t)(store.Topic(ctx, "full", klog.KindQueue, &klog.TopicOptions{MaxBytes: 1 << 20, Groups: []string{"slow"}}))
	for range 100 {
		short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		_, err := topic.Send(short, nil, bulky)
		cancel()
		if errors.Is(err, klog.ErrLogFull) {
			return topic, err
		}
	}
	t.Fatal("the queue does not fill")
	return nil, nil
}

// asOwnerAndClient runs a test in the store's owner, and through the socket.
func asOwnerAndClient(t *testing.T, test func(*testing.T, *klog.Store)) {
	t.Run("owner", func(t *testing.T) { test(t, storeAt(t, t.TempDir(), nil)) })
	t.Run("client", func(t *testing.T) {
		dir := t.TempDir()
		storeAt(t, dir, nil)
		test(t, storeAt(t, dir, nil))
	})
}

func TestStoreMessagesKeepEveryField(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		topic := topicOf(t, store, "t", klog.KindHistory)
		records := []klog.Record{
			{Key: []byte("k"), Value: bulky, Timestamp: time.UnixMilli(5), Headers: []klog.Header{{Key: "a", Value: []byte("b")}, {Key: "null"}}},
			{Key: []byte{}, Timestamp: time.UnixMilli(6)},
			{Value: []byte{}, Timestamp: time.UnixMilli(7)},
		}
		positions := must[[]klog.Position](t)(topic.SendRecords(ctx, records...))
		from := subscribed(t, topic, "g", toEnd)
		show := func(r klog.Record) string { return fmt.Sprintf("%#v", []any{r.Key, r.Value, r.Timestamp, r.Headers}) }
		for i, message := range []*klog.Message{received(t, from), received(t, from), received(t, from)} {
			expectEqual(t, show(message.Record), show(records[i]))
			expectEqual(t, positions[i], klog.Position{Partition: message.Partition, Offset: int64(i)})
		}
		expectError(t, errorOf(from.Receive(ctx)), io.EOF)
		expectEqual(t, show(must[*klog.Message](t)(topic.Get(ctx, []byte("k"))).Record), show(records[0]))
		expectEqual(t, must[*klog.Message](t)(topic.Get(ctx, []byte("absent"))), nil)
		expectEqual(t, len(must[[]klog.Position](t)(topic.SendRecords(ctx))), 0)

		latest := subscribed(t, topic, "", &klog.SubscribeOptions{Start: klog.StartAtEnd()})
		topicOf(t, store, "t", klog.KindExisting, "new")
		expectEqual(t, received(t, latest).Offset, 3)
		expectEqual(t, received(t, subscribed(t, topic, "", &klog.SubscribeOptions{Start: klog.StartAtOffset(2)})).Offset, 2)
		expectEqual(t, received(t, subscribed(t, topic, "", &klog.SubscribeOptions{Start: klog.StartAtTime(time.UnixMilli(6))})).Offset, 1)
	})
}

func TestStoreKeepsSettingsAndPositionsInABackup(t *testing.T) {
	store, backup := storeAt(t, t.TempDir(), &klog.StoreOptions{MaxBytes: 32 << 20}), t.TempDir()
	topic := must[*klog.Topic](t)(store.Topic(ctx, "-", klog.KindQueue, &klog.TopicOptions{
		Partitions: 2, MaxBytes: 8 << 20, MaxAge: time.Hour, Groups: []string{"g", "h"}, Config: klog.Config{"max.message.bytes": "1000"},
	}))
	expectError(t, errorOf(topic.Send(ctx, nil, bulky)), klog.ErrMessageTooLarge)
	for _, value := range []string{"a", "b"} {
		must[klog.Position](t)(topic.Send(ctx, []byte("k"), []byte(value)))
	}
	expectError(t, received(t, subscribed(t, topic, "g", nil)).Ack(), nil)
	expectError(t, errors.Join(store.Verify(ctx), store.Backup(ctx, backup, nil)), nil)
	expectEqual(t, strings.HasSuffix(must[string](t)(store.Metrics(ctx)), "# EOF\n"), true)
	status := must[klog.StoreStatus](t)(store.Status(ctx))
	expectEqual(t, fmt.Sprint(status.MaxBytes, status.OwnerPID), fmt.Sprint(32<<20, os.Getpid()))

	store = storeAt(t, backup, nil)
	topic = topicOf(t, store, "-", klog.KindExisting)
	expectEqual(t, unread(t, topic, "g"), "b")
	s := must[klog.StoreStatus](t)(store.Status(ctx)).Topics["-"]
	expectEqual(t, fmt.Sprint(s.Kind, s.Partitions, s.Records, s.MaxBytes, s.MaxAge, s.Groups["g"].Lag, s.Groups["h"].Lag), "queue 2 2 8388608 1h0m0s 1 2")
	expectError(t, topic.DeleteGroup(ctx, "h"), nil)
	expectEqual(t, len(must[klog.StoreStatus](t)(store.Status(ctx)).Topics["-"].Groups), 1)
	expectError(t, store.DeleteTopic(ctx, "-"), nil)
	expectError(t, errorOf(topic.Send(ctx, nil, nil)), klog.ErrUnknownTopicOrPartition)
}

func TestStoreRefusesBadInput(t *testing.T) {
	dir := t.TempDir()
	store := storeAt(t, dir, &klog.StoreOptions{Exclusive: true})
	topic := topicOf(t, store, "t", klog.KindQueue)
	expectError(t, errorOf(klog.OpenStore(within(t), dir, nil)), klog.ErrDirLocked)
	expectError(t, errorOf(store.Topic(ctx, "t", klog.KindTable, nil)), klog.ErrInvalidConfig)
	expectError(t, errorOf(store.Topic(ctx, "", klog.KindQueue, nil)), klog.ErrInvalidTopic)
	for _, opts := range []klog.TopicOptions{{Partitions: -1}, {Groups: []string{"a,b"}}, {Config: klog.Config{"a": "1\nb=2"}}} {
		expectError(t, errorOf(store.Topic(ctx, "u", klog.KindQueue, &opts)), klog.ErrInvalidArgument)
	}
	for _, opts := range []klog.SubscribeOptions{{Attempts: 2}, {Work: true, Attempts: -1}, {Work: true, Delays: []time.Duration{-1}}} {
		expectError(t, errorOf(topic.Subscribe(ctx, "g", &opts)), klog.ErrInvalidArgument)
	}
	expectError(t, topic.Work(ctx, "g", 0, nil, nil), klog.ErrInvalidArgument)
	readOnly := topicOf(t, storeAt(t, dir, &klog.StoreOptions{ReadOnly: true}), "t", klog.KindExisting)
	expectError(t, errorOf(readOnly.Send(ctx, nil, nil)), klog.ErrReadOnly)
	// An ignored error still fails the transaction.
	expectError(t, store.Update(ctx, func(tx *klog.Tx) error {
		tx.Send(topic, nil, []byte("half"))
		tx.Send(readOnly, nil, nil)
		return nil
	}), klog.ErrInvalidArgument)
	expectEqual(t, unread(t, topic, ""), "")
}

func TestStoreLogsItsWarningsBeforeItCloses(t *testing.T) {
	dir := t.TempDir()
	store := storeAt(t, dir, nil)
	topicOf(t, store, "torn", klog.KindHistory, "a")
	expectError(t, errors.Join(store.Close(), os.Remove(filepath.Join(dir, ".kafka_cleanshutdown"))), nil)
	segment := filepath.Join(dir, "torn-0", "00000000000000000000.log")
	whole := must[[]byte](t)(os.ReadFile(segment))
	expectError(t, os.WriteFile(segment, append(whole, whole[:30]...), 0o644), nil)
	output := captureLog(t)
	expectError(t, storeAt(t, dir, nil).Close(), nil)
	expectEqual(t, strings.Contains(output.String(), "torn-0"), true)
}

func TestStoreWakesItsCallsWhileTheLoggerBlocks(t *testing.T) {
	dir := t.TempDir()
	expectError(t, storeAt(t, dir, &klog.StoreOptions{MaxBytes: 64 << 20}).Close(), nil)
	reader, writer := io.Pipe()
	log.SetOutput(writer)
	defer log.SetOutput(os.Stderr)
	defer reader.Close()
	// Lowering the limit raises a warning.
	store := storeAt(t, dir, &klog.StoreOptions{MaxBytes: 32 << 20})
	must[int](t)(reader.Read(make([]byte, 1)))
	from := subscribed(t, topicOf(t, store, "t", klog.KindHistory), "", nil)
	done := started(func() error { return errorOf(from.Receive(within(t))) })
	awaitParked(t, 1)
	topicOf(t, store, "t", klog.KindHistory, "a")
	expectError(t, <-done, nil)
}

func TestStoreWorkCountsNilFailures(t *testing.T) {
	t.Setenv("GODEBUG", "panicnil=1")
	captureLog(t)
	for name, handler := range map[string]klog.Handler{
		"panic":   func(context.Context, *klog.Message) error { panic(nil) },
		"pointer": func(context.Context, *klog.Message) error { return (*os.PathError)(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "a")
			expectError(t, jobs.Work(within(t), "g", 1, handler, &klog.SubscribeOptions{Attempts: 1, StopAtEnd: true}), nil)
			expectEqual(t, unread(t, jobs.DeadLetters("g"), ""), "a")
		})
	}
}

func TestStoreWaitsHoldNoThreads(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	topic, before := topicOf(t, store, "-", klog.KindHistory), threads(t)
	var all []<-chan error
	for range 1000 {
		from := subscribed(t, topic, "", nil)
		all = append(all, started(func() error { return errorOf(from.Receive(within(t))) }))
	}
	awaitParked(t, 1000)
	topicOf(t, store, "-", klog.KindHistory, "a")
	for _, done := range all {
		expectError(t, <-done, nil)
	}
	if more := threads(t) - before; more > 32+runtime.GOMAXPROCS(0) {
		t.Error(more, "more threads")
	}
}

func TestStoreWaitsEndWithTheirContextSubscriptionOrStore(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		topic := topicOf(t, store, "t", klog.KindQueue)
		full, _ := fullQueue(t, store)
		wait := func(ctx context.Context, from *klog.Subscription) <-chan error {
			return started(func() error { return errorOf(from.Receive(ctx)) })
		}
		short, cancel := context.WithCancel(ctx)
		closing := subscribed(t, topic, "b", nil)
		a, b := wait(short, subscribed(t, topic, "a", nil)), wait(within(t), closing)
		c, d := wait(within(t), subscribed(t, topic, "c", nil)), wait(within(t), subscribed(t, topic, "d", nil))
		sender := started(func() error { return errorOf(full.Send(within(t), nil, bulky)) })
		awaitParked(t, 5)
		cancel()
		expectError(t, <-a, context.Canceled)
		closing.Close()
		expectError(t, <-b, klog.ErrClosed)
		expectError(t, topic.DeleteGroup(ctx, "c"), nil)
		expectError(t, <-c, klog.ErrClosed)
		expectError(t, store.Close(), nil)
		expectError(t, <-d, klog.ErrClosed)
		expectError(t, <-sender, klog.ErrClosed)
		expectError(t, errorOf(store.Status(ctx)), klog.ErrClosed)
	})
}

func TestStoreSendersWaitForSpace(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		topic, err := fullQueue(t, store)
		expectError(t, err, context.DeadlineExceeded)
		if !strings.Contains(err.Error(), "slow") {
			t.Error("the error does not name the group:", err)
		}
		sender := started(func() error { return errorOf(topic.Send(within(t), nil, bulky)) })
		updater := started(func() error {
			return store.Update(within(t), func(tx *klog.Tx) error { return tx.Send(topic, []byte("last"), bulky) })
		})
		awaitParked(t, 2)
		from := subscribed(t, topic, "slow", nil)
		for message := received(t, from); message.Key == nil; message = received(t, from) {
			expectError(t, message.Ack(), nil)
		}
		expectError(t, errors.Join(<-sender, <-updater), nil)
	})
}

func TestStoreUpdateRunsAgainAfterAConflict(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		table, key := topicOf(t, store, "t", klog.KindTable), []byte("k")
		refused, runs := errors.New("refused"), 0
		expectError(t, store.Update(ctx, func(tx *klog.Tx) error {
			runs++
			if must[*klog.Message](t)(tx.Get(table, key)) == nil {
				must[klog.Position](t)(table.Send(ctx, key, []byte("0")))
			}
			return errors.Join(tx.Send(table, key, []byte("1000")), refused)
		}), refused)
		expectEqual(t, runs, 2)
		var all []<-chan error
		for range 20 {
			all = append(all, started(func() error {
				return store.Update(within(t), func(tx *klog.Tx) error {
					old, err := tx.Get(table, key)
					if err != nil {
						return err
					}
					n, _ := strconv.Atoi(string(old.Value))
					return tx.Send(table, key, fmt.Append(nil, n+1))
				})
			}))
		}
		for _, done := range all {
			expectError(t, <-done, nil)
		}
		expectEqual(t, string(must[*klog.Message](t)(table.Get(ctx, key)).Value), "20")
	})
}

func TestStoreWorkAnswersEachResultOfItsHandler(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		output := captureLog(t)
		jobs := topicOf(t, store, "jobs", klog.KindQueue, "ok", "error", "panic", "reject", "postpone", "full", "tx")
		var mu sync.Mutex
		attempts := map[string][]int{}
		expectError(t, jobs.Work(within(t), "g", 4, func(ctx context.Context, job *klog.Message) error {
			mu.Lock()
			defer mu.Unlock()
			name := string(job.Value)
			attempts[name] = append(attempts[name], job.Attempt)
			switch first := len(attempts[name]) == 1; {
			case name == "error":
				return fmt.Errorf("no route: %w", context.Canceled)
			case name == "panic" && first:
				panic("broken")
			case name == "reject":
				return job.Reject("no route")
			case name == "postpone" && first:
				return job.Postpone(time.Millisecond)
			case name == "full" && first:
				return fmt.Errorf("wrapped: %w", klog.ErrLogFull)
			case name == "tx":
				return store.Update(ctx, func(tx *klog.Tx) error { return tx.Ack(job) })
			}
			return nil
		}, &klog.SubscribeOptions{Attempts: 2, Delays: []time.Duration{time.Millisecond}, StopAtEnd: true}), nil)
		expectEqual(t, fmt.Sprint(attempts), "map[error:[1 2] full:[1 1] ok:[1] panic:[1 2] postpone:[1 1] reject:[1] tx:[1]]")
		output.expect(t, "a handler panicked", 1)
		dead := subscribed(t, jobs.DeadLetters("g"), "", nil)
		for range 2 {
			expectEqual(t, strings.Contains(fmt.Sprintf("%s", received(t, dead).Headers), "no route"), true)
		}
		expectEqual(t, must[klog.StoreStatus](t)(store.Status(ctx)).Topics["jobs"].Groups["g"].Dead, 2)
		worker := subscribed(t, jobs, "g", &klog.SubscribeOptions{Work: true})
		woken := started(func() error { return errorOf(worker.Receive(within(t))) })
		awaitParked(t, 1)
		expectEqual(t, must[int64](t)(jobs.Requeue(ctx, "g")), 2)
		expectError(t, <-woken, nil)
	})
}

func TestStoreWorkEndsAHandlersContextAtTheTimeLimit(t *testing.T) {
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue, "slow")
	expectError(t, jobs.Work(within(t), "g", 1, func(ctx context.Context, _ *klog.Message) error {
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		<-child.Done()
		_, hasDeadline := child.Deadline()
		expectEqual(t, hasDeadline, true)
		for _, err := range []error{ctx.Err(), context.Cause(ctx), child.Err()} {
			expectError(t, err, context.DeadlineExceeded)
		}
		return ctx.Err()
	}, &klog.SubscribeOptions{Attempts: 1, TimeLimit: 20 * time.Millisecond, StopAtEnd: true}), nil)
	expectEqual(t, unread(t, jobs.DeadLetters("g"), ""), "slow")
}

func TestStoreWorkFinishesRunningJobsWhenCancelled(t *testing.T) {
	asOwnerAndClient(t, func(t *testing.T, store *klog.Store) {
		jobs := topicOf(t, store, "jobs", klog.KindQueue, "finish", "abort", "blocked", "later")
		results := topicOf(t, store, "results", klog.KindHistory)
		full, _ := fullQueue(t, store)
		work, stop := context.WithCancel(within(t))
		expectError(t, jobs.Work(work, "g", 3, func(ctx context.Context, job *klog.Message) error {
			if string(job.Value) == "blocked" {
				time.AfterFunc(20*time.Millisecond, stop)
				_, err := full.Send(ctx, nil, make([]byte, 2*len(bulky)))
				if !errors.Is(err, klog.ErrLogFull) {
					t.Error("the send to a full queue returned", err)
				}
				return err
			}
			<-work.Done()
			if string(job.Value) == "abort" {
				return work.Err()
			}
			return errorOf(results.Send(ctx, nil, job.Value))
		}, nil), nil)
		expectEqual(t, unread(t, results, ""), "finish")
		left := map[string]int{}
		expectError(t, jobs.Work(within(t), "g", 1, func(_ context.Context, job *klog.Message) error {
			left[string(job.Value)] = job.Attempt
			return nil
		}, toEnd), nil)
		expectEqual(t, fmt.Sprint(left), "map[abort:1 blocked:1 later:1]")
	})
}

func TestStoreIsTakenOverByASecondProcess(t *testing.T) {
	if dir := os.Getenv("KLOG_TEST_STORE"); dir != "" {
		store := storeAt(t, dir, nil)
		standby := subscribed(t, topicOf(t, store, "t", klog.KindQueue), "g", nil)
		topicOf(t, store, "t", klog.KindQueue, "a", "b")
		expectError(t, received(t, standby).Ack(), nil)
		return
	}
	dir := t.TempDir()
	store := storeAt(t, dir, nil)
	active := subscribed(t, topicOf(t, store, "t", klog.KindQueue), "g", nil)
	child := exec.CommandContext(within(t), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "KLOG_TEST_STORE="+dir)
	var output bytes.Buffer
	child.Stdout, child.Stderr = &output, &output
	expectError(t, child.Start(), nil)
	expectEqual(t, string(received(t, active).Value), "a")
	if err := errors.Join(store.Close(), child.Wait()); err != nil {
		t.Fatal(err, output.String())
	}
	expectEqual(t, unread(t, topicOf(t, storeAt(t, dir, nil), "t", klog.KindQueue), "g"), "b")
}
