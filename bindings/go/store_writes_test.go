package klog_test

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// withoutWaiting stands in for a timeout of 0. It repeats a write whose context has ended before the store could decide.
func withoutWaiting(parent context.Context, write func(context.Context) error) error {
	for limit := 5 * time.Millisecond; ; limit *= 2 {
		limited, cancel := context.WithTimeout(parent, limit)
		err := write(limited)
		cancel()
		if errors.Is(err, klog.ErrLogFull) || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

// filledStore is the store that tests/data/store-writes.txt describes.
type filledStore struct {
	store            *klog.Store
	jobs, out, state *klog.Topic
}

func newFilledStore(t *testing.T) filledStore {
	store := storeAt(t, t.TempDir(), &klog.StoreOptions{MaxBytes: 4 << 20})
	queue := func(name string) *klog.Topic {
		return must[*klog.Topic](t)(store.Topic(ctx, name, klog.KindQueue, &klog.TopicOptions{Groups: []string{"g"}}))
	}
	s := filledStore{store, queue("jobs"), queue("out"), topicOf(t, store, "state", klog.KindTable)}
	must[klog.Position](t)(s.jobs.Send(ctx, nil, []byte("v")))
	must[bool](t)(s.out.SendLater(ctx, klog.Record{Value: []byte("v")}, klog.After(time.Hour), "old"))
	for range 3 {
		must[klog.Position](t)(queue("backlog").Send(ctx, nil, make([]byte, 200_000)))
	}
	key := 0
	for _, size := range []int{200_000, 20_000, 2_000} {
		var err error
		for ; err == nil; key++ {
			err = withoutWaiting(ctx, func(ctx context.Context) error {
				return errorOf(s.state.Send(ctx, []byte(strconv.Itoa(key)), make([]byte, size)))
			})
		}
		expectError(t, err, klog.ErrLogFull)
	}
	return s
}

func (s filledStore) write(ctx context.Context, kind string, job *klog.Message) error {
	record, inAnHour := klog.Record{Key: []byte(kind), Value: make([]byte, 5_000)}, klog.After(time.Hour)
	update := func(fn func(*klog.Tx) error) func() error {
		return func() error { return s.store.Update(ctx, fn) }
	}
	return map[string]func() error{
		"send":           func() error { return errorOf(s.out.Send(ctx, record.Key, record.Value)) },
		"send-batch":     func() error { return errorOf(s.out.SendRecords(ctx, record, record)) },
		"send-unique":    func() error { return errorOf(s.out.SendUnique(ctx, record)) },
		"send-later":     func() error { return errorOf(s.out.SendLater(ctx, record, inAnHour, kind)) },
		"schedule":       func() error { return errorOf(s.out.SendLater(ctx, record, klog.Every(time.Hour), kind)) },
		"put":            func() error { return errorOf(s.state.SendRecords(ctx, record)) },
		"delete":         func() error { return errorOf(s.state.Send(ctx, []byte("0"), nil)) },
		"cancel-send":    func() error { return errorOf(s.out.CancelSend(ctx, "old")) },
		"tx-send":        update(func(tx *klog.Tx) error { return tx.SendRecords(s.out, record) }),
		"tx-send-unique": update(func(tx *klog.Tx) error { return tx.SendUnique(s.out, record) }),
		"tx-send-later":  update(func(tx *klog.Tx) error { return errorOf(tx.SendLater(s.out, record, inAnHour, kind)) }),
		"tx-put":         update(func(tx *klog.Tx) error { return tx.SendRecords(s.state, record) }),
		"tx-send-ack":    update(func(tx *klog.Tx) error { return errors.Join(tx.SendRecords(s.out, record), tx.Ack(job)) }),
	}[kind]()
}

// check makes each write of the table, and compares its result with a column.
func (s filledStore) check(ctx context.Context, t *testing.T, table string, column int, job *klog.Message) {
	for line := range strings.Lines(table) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			err := withoutWaiting(ctx, func(ctx context.Context) error { return s.write(ctx, words[0], job) })
			if tableResult(err) != words[column] {
				t.Errorf("%s: %v, expected %s", words[0], err, words[column])
			}
		}
	}
}

func TestEachWriteHasTheResultInItsTable(t *testing.T) {
	captureLog(t)
	table := string(must[[]byte](t)(os.ReadFile("../../tests/data/store-writes.txt")))
	for i, place := range []string{"sender", "handler", "pool", "loop"} {
		t.Run(place, func(t *testing.T) {
			s, runs := newFilledStore(t), 0
			run := func(own context.Context, job *klog.Message) error {
				// A goroutine of a pool differs only in its context.
				if place == "pool" || place == "loop" {
					own = job.Handling(ctx)
				}
				s.check(own, t, table, i+1, job)
				runs++
				return nil
			}
			if place == "handler" || place == "pool" {
				expectError(t, s.jobs.Work(within(t), "g", 1, run, toEnd), nil)
			} else {
				expectError(t, run(ctx, received(t, subscribed(t, s.jobs, "g", &klog.SubscribeOptions{Work: true}))), nil)
			}
			expectEqual(t, runs, 1)
		})
	}
}

func TestASendWaitsBehindTimersThatAreDueBeforeItsDeadline(t *testing.T) {
	captureLog(t)
	store := storeAt(t, t.TempDir(), &klog.StoreOptions{MaxBytes: 4 << 20})
	jobs := must[*klog.Topic](t)(store.Topic(ctx, "jobs", klog.KindQueue, &klog.TopicOptions{Groups: []string{"g"}}))
	send := func(ctx context.Context) error {
		return errorOf(jobs.SendLater(ctx, klog.Record{Value: make([]byte, 100_000)}, klog.After(time.Hour), ""))
	}
	var err error
	for err == nil {
		err = send(ctx)
	}
	expectError(t, err, klog.ErrLogFull)
	patient, cancel := context.WithTimeout(ctx, 2*time.Hour)
	defer cancel()
	ended := started(func() error { return send(patient) })
	awaitParked(t, 1)
	cancel()
	expectError(t, <-ended, context.Canceled)
}
