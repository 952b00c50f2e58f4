package klog_test

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// tableRows returns the result that Go must have for each case of a table that all bindings share.
func tableRows(t *testing.T, table string) map[string]string {
	rows := map[string]string{}
	for line := range strings.Lines(string(must[[]byte](t)(os.ReadFile("../../tests/data/store-" + table + ".txt")))) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		rows[words[0]] = words[1]
		for _, difference := range words[2:] {
			if result, is := strings.CutPrefix(difference, "go="); is {
				rows[words[0]] = result
			}
		}
	}
	return rows
}

// jobLeft is the result of a case that says where Work has left its job.
type jobLeft string

func (j jobLeft) Error() string { return string(j) }

func tableResult(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, klog.ErrInvalidArgument), errors.Is(err, klog.ErrInvalidTopic):
		return "invalid"
	case errors.Is(err, klog.ErrClosed):
		return "closed"
	case errors.Is(err, klog.ErrLogFull):
		return "full"
	case errors.Is(err, context.DeadlineExceeded):
		return "timed-out"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, io.EOF):
		return "end"
	default:
		return err.Error()
	}
}

// tableCase is the state with which each case starts.
type tableCase struct {
	t     *testing.T
	store *klog.Store
	jobs  *klog.Topic
	// stop cancels ctx.
	ctx  context.Context
	stop context.CancelFunc
	// options are those of work.
	options klog.SubscribeOptions
}

func TestEachCaseHasTheResultInItsTable(t *testing.T) {
	captureLog(t)
	for _, table := range []string{"arguments", "waits", "shutdown"} {
		for name, expected := range tableRows(t, table) {
			t.Run(name, func(t *testing.T) {
				c := &tableCase{t: t, store: storeAt(t, t.TempDir(), nil)}
				c.jobs = topicOf(t, c.store, "jobs", klog.KindQueue)
				c.ctx, c.stop = context.WithCancel(within(t))
				defer c.stop()
				cases := c.arguments()
				maps.Copy(cases, c.waits())
				maps.Copy(cases, c.shutdown())
				expectEqual(t, tableResult(cases[name]()), expected)
			})
		}
	}
}

func (c *tableCase) arguments() map[string]func() error {
	const negative = -5 * time.Second
	later := func(when klog.When, id string) func() error {
		return func() error { return errorOf(c.jobs.SendLater(c.ctx, klog.Record{Value: []byte("v")}, when, id)) }
	}
	worker := func(opts klog.SubscribeOptions) func() error {
		opts.Work = true
		return func() error { return errorOf(c.jobs.Subscribe(c.ctx, "g", &opts)) }
	}
	declare := func(name string, opts klog.TopicOptions) func() error {
		return func() error { return errorOf(c.store.Topic(c.ctx, name, klog.KindQueue, &opts)) }
	}
	return map[string]func() error{
		"negative-delay":        later(klog.After(negative), "a"),
		"past-time":             later(klog.At(time.Now().Add(negative)), "a"),
		"negative-interval":     later(klog.Every(negative), "a"),
		"zero-interval":         later(klog.Every(0), "a"),
		"empty-id":              later(klog.After(time.Hour), ""),
		"negative-postponement": func() error { return received(c.t, c.withRecord(true)).Postpone(negative) },
		"negative-retry-delay":  worker(klog.SubscribeOptions{Delays: []time.Duration{negative}}),
		"no-retry-delays":       worker(klog.SubscribeOptions{Delays: []time.Duration{}}),
		"negative-time-limit":   worker(klog.SubscribeOptions{TimeLimit: negative}),
		"zero-time-limit":       worker(klog.SubscribeOptions{TimeLimit: 0}),
		"zero-attempts":         worker(klog.SubscribeOptions{Attempts: 0}),
		"empty-group":           func() error { return errorOf(c.jobs.Subscribe(c.ctx, "", nil)) },
		"zero-partitions":       declare("jobs", klog.TopicOptions{Partitions: 0}),
		"negative-max-age":      declare("jobs", klog.TopicOptions{MaxAge: negative}),
		"zero-workers":          func() error { return c.jobs.Work(c.ctx, "g", 0, succeed, nil) },
		"zero-batch":            func() error { return errorOf(subscribed(c.t, c.jobs, "g", nil).ReceiveMany(c.ctx, 0)) },
		"zero-page":             func() error { return errorOf(c.jobs.ListJobs(c.ctx, klog.JobFilter{}, "", 0)) },
		"nul-in-id":             later(klog.After(time.Hour), "a\x00x"),
		"nul-in-cron":           later(klog.Cron("0 7 * * *\x00x", "UTC"), "a"),
		"nul-in-zone":           later(klog.Cron("0 7 * * *", "UTC\x00x"), "a"),
		"nul-in-cancelled-id":   func() error { return errorOf(c.jobs.CancelSend(c.ctx, "a\x00x")) },
		"nul-in-filter-id":      func() error { return errorOf(c.jobs.DiscardJobs(c.ctx, klog.JobFilter{ID: "a\x00x"})) },
		"nul-in-filter-group": func() error {
			subscribed(c.t, c.jobs, "g", nil)
			return errorOf(c.jobs.ListJobs(c.ctx, klog.JobFilter{Group: "g\x00x"}, "", 1))
		},
		"nul-in-page": func() error {
			expectError(c.t, errors.Join(later(klog.After(time.Hour), "a")(), later(klog.After(time.Hour), "b")()), nil)
			page := must[klog.JobPage](c.t)(c.jobs.ListJobs(c.ctx, klog.JobFilter{}, "", 1))
			return errorOf(c.jobs.ListJobs(c.ctx, klog.JobFilter{}, page.Next+"\x00x", 1))
		},
		"nul-in-topic":  declare("jobs\x00x", klog.TopicOptions{}),
		"nul-in-group":  declare("jobs", klog.TopicOptions{Groups: []string{"g\x00x"}}),
		"nul-in-config": declare("jobs", klog.TopicOptions{Config: map[string]string{"max.message.bytes": "1000\x00x"}}),
	}
}

func (c *tableCase) waits() map[string]func() error {
	timeout := func(limit time.Duration) context.Context {
		limited, cancel := context.WithTimeout(c.ctx, limit)
		c.t.Cleanup(cancel)
		return limited
	}
	return map[string]func() error{
		"receive-timeout": func() error {
			return errorOf(subscribed(c.t, c.jobs, "g", nil).Receive(timeout(20 * time.Millisecond)))
		},
		"receive-negative-timeout": func() error { return errorOf(subscribed(c.t, c.jobs, "g", nil).Receive(timeout(-5 * time.Second))) },
		"receive-at-end":           func() error { return errorOf(subscribed(c.t, c.jobs, "g", toEnd).Receive(c.ctx)) },
		"receive-cancelled":        func() error { return c.during(c.receiving(), c.stop) },
		"receive-zero-timeout":     func() error { return errorOf(c.withRecord(false).Receive(timeout(0))) },
		"receive-woken":            func() error { return c.during(c.receiving(), c.send) },
		"send-timeout":             func() error { return errorOf(fullQueue(c.t, c.store)) },
		"send-cancelled":           func() error { return c.during(c.sending(), c.stop) },
		"time-limit-during-send": func() error {
			full, _ := fullQueue(c.t, c.store)
			var hasRun atomic.Bool
			c.options = klog.SubscribeOptions{TimeLimit: time.Second, StopAtEnd: true}
			return c.work(func(own context.Context, job *klog.Message) error {
				if hasRun.Swap(true) {
					return nil
				}
				if _, err := full.Send(own, nil, make([]byte, 2*len(bulky))); err != nil {
					return err
				}
				return job.Reject("the send was stored")
			})
		},
		"send-woken": func() error {
			return c.during(c.sending(), func() {
				for message, err := range subscribed(c.t, topicOf(c.t, c.store, "full", klog.KindQueue), "slow", toEnd).All(c.ctx) {
					expectError(c.t, err, nil)
					expectError(c.t, message.Ack(), nil)
				}
			})
		},
	}
}

func (c *tableCase) shutdown() map[string]func() error {
	closeStore := func() { expectError(c.t, c.store.Close(), nil) }
	stopThen := func(end func(*klog.Message) error) func() error {
		return func() error {
			return c.work(func(_ context.Context, job *klog.Message) error {
				c.stop()
				return end(job)
			})
		}
	}
	return map[string]func() error{
		"close-twice": func() error {
			closeStore()
			return c.store.Close()
		},
		"send-after-close": func() error {
			closeStore()
			return errorOf(c.jobs.Send(c.ctx, nil, []byte("v")))
		},
		"close-during-receive": func() error { return c.during(c.receiving(), closeStore) },
		"close-during-send":    func() error { return c.during(c.sending(), closeStore) },
		"close-during-work": func() error {
			return c.during(func() error { return c.jobs.Work(c.ctx, "g", 1, succeed, nil) }, closeStore)
		},
		"unsubscribe-during-receive": func() error {
			from := subscribed(c.t, c.jobs, "g", nil)
			return c.during(func() error { return errorOf(from.Receive(c.ctx)) }, func() { expectError(c.t, from.Close(), nil) })
		},
		"ack-after-unsubscribe": func() error {
			from := c.withRecord(false)
			message := received(c.t, from)
			expectError(c.t, from.Close(), nil)
			return message.Ack()
		},
		"stop-before-work": func() error {
			c.stop()
			return c.work(succeed)
		},
		"stop-then-return": stopThen(func(*klog.Message) error { return nil }),
		"stop-then-fail":   stopThen(func(*klog.Message) error { return errors.New("no route") }),
		"stop-then-reject": stopThen(func(job *klog.Message) error { return job.Reject("") }),
		"stop-during-send": func() error {
			full, _ := fullQueue(c.t, c.store)
			// More than a full queue leaves to a handler.
			send := func(own context.Context, _ *klog.Message) error {
				return errorOf(full.Send(own, nil, make([]byte, 2*len(bulky))))
			}
			return c.during(func() error { return c.work(send) }, c.stop)
		},
	}
}

func succeed(context.Context, *klog.Message) error { return nil }

func (c *tableCase) send() { must[klog.Position](c.t)(c.jobs.Send(ctx, nil, []byte("v"))) }

func (c *tableCase) withRecord(work bool) *klog.Subscription {
	c.send()
	return subscribed(c.t, c.jobs, "g", &klog.SubscribeOptions{Work: work})
}

// receiving returns a call that waits for a record.
func (c *tableCase) receiving() func() error {
	from := subscribed(c.t, c.jobs, "g", nil)
	return func() error { return errorOf(from.Receive(c.ctx)) }
}

// sending returns a call that waits for space.
func (c *tableCase) sending() func() error {
	full, _ := fullQueue(c.t, c.store)
	return func() error { return errorOf(full.Send(c.ctx, nil, bulky)) }
}

// during runs action once call waits.
func (c *tableCase) during(call func() error, action func()) error {
	ended := started(call)
	awaitParked(c.t, 1)
	action()
	return <-ended
}

func (c *tableCase) work(handler klog.Handler) error {
	expectError(c.t, c.withRecord(true).Close(), nil)
	c.options.Attempts = 1
	if err := c.jobs.Work(c.ctx, "g", 1, handler, &c.options); err != nil {
		return err
	}
	page := must[klog.JobPage](c.t)(c.jobs.ListJobs(ctx, klog.JobFilter{Group: "g"}, "", 1))
	if len(page.Jobs) == 0 {
		return jobLeft("finished")
	}
	return jobLeft(strings.Replace(string(page.Jobs[0].State), "delayed", "waiting", 1))
}
