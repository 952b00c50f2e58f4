package klog_test

import (
	"bytes"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"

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

func TestWarningsAreLoggedWhenCloseReturns(t *testing.T) {
	output := captureLog(t)
	for round := 1; round <= 20; round++ {
		manager := opened(t, &klog.Options{NoBackground: true, Properties: unknownKey + "=1"})
		must[int64](t)(appendValues(t, logOf(t, manager, klog.Config{"cleanup.policy": "compact"}), "v").Roll())
		expectError(t, manager.Close(), nil)
		output.expect(t, unknownKey, round)
		// The close itself raises this warning.
		output.expect(t, "nothing runs compaction", round)
		output.expect(t, "WARN config ", 2*round)
	}
}

func TestWarningsAreLoggedWhileTheManagerIsOpen(t *testing.T) {
	output := captureLog(t)
	orders := appendValues(t, logOf(t, opened(t, &klog.Options{}), klog.Config{"compression.type": "lz4"}), "v")
	must[klog.RetainResult](t)(orders.Retain(nil))
	reach(t, func() bool { return strings.Contains(output.String(), "7 days") })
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
	orders := appendValues(t, logOf(t, manager, klog.Config{"compression.type": "lz4"}), "v")
	must[klog.RetainResult](t)(orders.Retain(nil))
	events := must[[]klog.Event](t)(must[*klog.Events](t)(manager.Events(klog.EventConfig, 0)).Poll(within(t)))
	if !strings.Contains(events[0].Text, "7 days") {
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
