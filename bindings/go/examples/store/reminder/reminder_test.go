// Tests a handler and a delayed job without waiting. Run it with go test.
package reminder

import (
	"context"
	"errors"
	"testing"
	"time"

	klog "klog/bindings/go"
)

var errNoAddress = errors.New("no address")

// mailer is the application. It welcomes a user, and reminds them a day later.
type mailer struct {
	mails *klog.Topic
	sent  []string
}

func (m *mailer) handle(ctx context.Context, job *klog.Message) (err error) {
	if job.Key == nil {
		return errNoAddress
	}
	m.sent = append(m.sent, string(job.Value))
	if string(job.Value) == "welcome" {
		reminder := klog.Record{Key: job.Key, Value: []byte("reminder")}
		_, err = m.mails.SendLater(ctx, reminder, klog.After(24*time.Hour), string(job.Key))
	}
	return err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// welcoming returns a mailer with one job, in a store of its own.
func welcoming(t *testing.T, address []byte) *mailer {
	store, err := klog.OpenStore(t.Context(), t.TempDir(), nil)
	check(t, err)
	t.Cleanup(func() { check(t, store.Close()) })
	mails, err := store.Topic(t.Context(), "mails", klog.KindQueue, nil)
	check(t, err)
	_, err = mails.Send(t.Context(), address, []byte("welcome"))
	check(t, err)
	return &mailer{mails: mails}
}

func TestAReminderFollowsADayLater(t *testing.T) {
	ctx, m := t.Context(), welcoming(t, []byte("alice"))
	if count, err := m.mails.Drain(ctx, "mailer", m.handle, nil); count != 1 || err != nil {
		t.Fatal(count, err)
	}

	reminder := klog.JobFilter{ID: "alice"}
	page, err := m.mails.ListJobs(ctx, reminder, "", 1)
	check(t, err)
	if left := time.Until(page.Jobs[0].Due); left < 23*time.Hour {
		t.Error("the reminder is due in", left)
	}
	_, err = m.mails.RetryJobs(ctx, reminder)
	check(t, err)
	if count, err := m.mails.Drain(ctx, "mailer", m.handle, nil); count != 1 || m.sent[1] != "reminder" {
		t.Error(m.sent, err)
	}
}

func TestAMailWithoutAnAddressFails(t *testing.T) {
	m := welcoming(t, nil)
	if _, err := m.mails.Drain(t.Context(), "mailer", m.handle, nil); !errors.Is(err, errNoAddress) {
		t.Error(err)
	}
}
