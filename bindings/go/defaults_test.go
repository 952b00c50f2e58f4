package klog_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// defaultOptions has the zero value, and the option and the key that have no effect.
func defaultOptions() []klog.Options {
	return []klog.Options{{}, {Application: true}, {Config: klog.Config{"klog.defaults": "application"}}}
}

func TestRetentionBytesHoldsWithoutTicks(t *testing.T) {
	const limit, size = 1 << 20, 64 << 10
	manager := opened(t, &klog.Options{NoBackground: true})
	log := logOf(t, manager, klog.TopicConfig{RetentionBytes: limit}.Config())
	value := strings.Repeat("v", size)
	for range 100 {
		if bytes := must[klog.LogInfo](t)(appendValues(t, log, value).Info()).Bytes; bytes > limit+limit/4+1<<20+2*size {
			t.Fatalf("the log has %d bytes", bytes)
		}
	}
}

func TestACodecDeletesNothingAfterEightDays(t *testing.T) {
	now := time.UnixMilli(t0)
	manager := opened(t, &klog.Options{Clock: now})
	log := appendValues(t, logOf(t, manager, klog.Config{"compression.type": "lz4"}), "v")
	must[time.Time](t)(manager.Tick(now.Add(8 * 24 * time.Hour)))
	must[klog.RetainResult](t)(log.Retain(nil))
	expectEqual(t, must[klog.LogInfo](t)(log.Info()).LogStartOffset, 0)
}

func TestAnAppendIsSyncedInTheBackground(t *testing.T) {
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{t.TempDir()}, nil))
	defer manager.Close()
	log := appendValues(t, logOf(t, manager, nil), "v")
	reach(t, func() bool { return must[klog.LogInfo](t)(log.Info()).RecoveryPoint == 1 })
}

func TestAReplicaKeepsItsHighWatermarkUntilItIsReleased(t *testing.T) {
	dirs := []string{t.TempDir()}
	expectAfter := func(opts *klog.Options, logOpts *klog.LogOptions, expected int64, change func(*klog.Log)) {
		t.Helper()
		manager := must[*klog.Manager](t)(klog.Open(ctx, dirs, opts))
		log := must[*klog.Log](t)(manager.Log("replica", 0, logOpts))
		change(log)
		expectEqual(t, must[klog.LogInfo](t)(log.Info()).HighWatermark, expected)
		expectError(t, manager.Close(), nil)
	}
	expectAfter(nil, &klog.LogOptions{Create: true, ManualHighWatermark: true}, 2, func(log *klog.Log) {
		must[int64](t)(appendValues(t, log, "a", "b", "c").SetHighWatermark(2))
	})
	expectAfter(nil, nil, 2, func(log *klog.Log) { appendValues(t, log, "d") })
	expectAfter(&klog.Options{ReadOnly: true}, nil, 2, func(log *klog.Log) { expectError(t, log.ReleaseHighWatermark(), klog.ErrReadOnly) })
	expectAfter(nil, nil, 4, func(log *klog.Log) { expectError(t, log.ReleaseHighWatermark(), nil) })
	expectAfter(nil, nil, 5, func(log *klog.Log) { appendValues(t, log, "e") })
}

func TestAMisspeltKeyInPropertiesIsRefused(t *testing.T) {
	_, err := klog.Open(ctx, []string{t.TempDir()}, &klog.Options{Properties: "topic.orders.cleanup.polcy=compact"})
	expectError(t, err, klog.ErrUnknownConfig)
	if !strings.Contains(err.Error(), "cleanup.policy") {
		t.Error(err)
	}
}

func TestThreadsRunUnlessDeclined(t *testing.T) {
	runs := func() bool { return slices.Contains(ofLibrary(t), "klog-background") }
	for _, opts := range defaultOptions() {
		manager := opened(t, &opts)
		reach(t, runs)
		expectError(t, manager.Close(), nil)
		reach(t, func() bool { return !runs() })

		opts.NoBackground = true
		manager = opened(t, &opts)
		expectError(t, appendValues(t, logOf(t, manager, nil), "v").Flush(-1), nil)
		expectEqual(t, runs(), false)
	}
}

// The library would write to the descriptor, so the test runs again in a child process.
func TestAWarningIsLoggedOnceAndNotPrinted(t *testing.T) {
	if os.Getenv("KLOG_TEST_CHILD") == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "KLOG_TEST_CHILD=1")
		var printed strings.Builder
		child.Stderr = &printed
		if output, err := child.Output(); err != nil || printed.Len() > 0 {
			t.Fatalf("%v\n%s\nstandard error: %s", err, output, printed.String())
		}
		return
	}
	for _, opts := range defaultOptions() {
		output, dirs := captureLog(t), []string{t.TempDir()}
		manager := must[*klog.Manager](t)(klog.Open(ctx, dirs, &opts))
		appendValues(t, logOf(t, manager, nil), "v")
		expectError(t, manager.Abandon(), nil)
		expectError(t, must[*klog.Manager](t)(klog.Open(ctx, dirs, &opts)).Close(), nil)
		output.expect(t, "WARN recovered ", 1)
	}
}
