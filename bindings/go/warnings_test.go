package klog_test

import (
	"bytes"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// logged collects the output of the default slog logger, which writes through the log package.
type logged struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func captureLog(t *testing.T) *logged {
	l := &logged{}
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	return l
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// With the tag klog_debug, the garbage collector reports the handles of earlier tests at any time.
	if bytes.Contains(p, []byte("collected without having been closed")) {
		return len(p), nil
	}
	return l.text.Write(p)
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logged) expect(t *testing.T, text string, times int) {
	t.Helper()
	if all := l.String(); strings.Count(all, text) != times {
		t.Fatalf("expected %q %d times in:\n%s", text, times, all)
	}
}

const unknownKey = "no.such.key"

func appendWithAgeLimit(t *testing.T, manager *klog.Manager, timestamp time.Time) {
	t.Helper()
	_, err := logOf(t, manager, klog.Config{"retention.ms": "60000"}).AppendOne(nil, []byte("v"), timestamp)
	expectError(t, err, nil)
}

func TestWarningsAreLoggedWhenCloseReturns(t *testing.T) {
	output := captureLog(t)
	for round := 1; round <= 20; round++ {
		manager := opened(t, &klog.Options{NoBackground: true, Properties: unknownKey + "=1"})
		appendWithAgeLimit(t, manager, time.Now().Add(30*time.Minute))
		expectError(t, manager.Close(), nil)
		output.expect(t, unknownKey, round)
		// The close itself raises this warning.
		output.expect(t, "future timestamp", round)
		output.expect(t, "WARN config ", 2*round)
	}
}

func TestWarningsAreLoggedWhileTheManagerIsOpen(t *testing.T) {
	output := captureLog(t)
	appendWithAgeLimit(t, opened(t, &klog.Options{}), time.UnixMilli(1))
	reach(t, func() bool { return strings.Contains(output.String(), "already expired") })
}

func TestRecoveryIsLoggedAndOrdinaryUseIsNot(t *testing.T) {
	output, dirs := captureLog(t), []string{t.TempDir()}
	for _, end := range []func(*klog.Manager) error{(*klog.Manager).Close, (*klog.Manager).Abandon} {
		manager := must[*klog.Manager](t)(klog.Open(ctx, dirs, nil))
		appendValues(t, logOf(t, manager, nil), "v")
		expectError(t, end(manager), nil)
	}
	expectError(t, must[*klog.Manager](t)(klog.Open(ctx, dirs, &klog.Options{ReadOnly: true})).Close(), nil)
	expectEqual(t, output.String(), "")
	expectError(t, must[*klog.Manager](t)(klog.Open(ctx, dirs, nil)).Abandon(), nil)
	output.expect(t, "WARN recovered ", 1)
}

func TestWithoutLoggingTheFirstStreamGetsTheWarnings(t *testing.T) {
	output := captureLog(t)
	klog.SetLogWarnings(false)
	defer klog.SetLogWarnings(true)
	manager := opened(t, &klog.Options{})
	appendWithAgeLimit(t, manager, time.UnixMilli(1))
	events := must[[]klog.Event](t)(must[*klog.Events](t)(manager.Events(klog.EventConfig, 0)).Poll(within(t)))
	if !strings.Contains(events[0].Text, "already expired") {
		t.Error(events)
	}
	expectError(t, manager.Close(), nil)
	expectEqual(t, output.String(), "")
}

func loggingGoroutines() int {
	stacks := make([]byte, 16<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("created by klog/bindings/go.startWarnings"))
}

func TestLoggingEndsWithAForgottenManager(t *testing.T) {
	reach(t, func() bool { return loggingGoroutines() == 0 })
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, &klog.Options{ReadOnly: true}))
	keptForEver++
	expectEqual(t, loggingGoroutines(), 1)
	runtime.KeepAlive(manager)
	reach(t, func() bool {
		runtime.GC()
		return loggingGoroutines() == 0
	})
}
