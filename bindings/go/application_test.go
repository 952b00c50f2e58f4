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

// applicationOptions has the setting as the option, and as the key.
func applicationOptions() []klog.Options {
	return []klog.Options{{Application: true}, {Config: klog.Config{"klog.defaults": "application"}}}
}

func TestApplicationKeepsToRetentionBytesWithoutTicks(t *testing.T) {
	const limit, size = 1 << 20, 64 << 10
	manager := opened(t, &klog.Options{Application: true, NoBackground: true})
	log := logOf(t, manager, klog.TopicConfig{RetentionBytes: limit}.Config())
	value := strings.Repeat("v", size)
	for range 100 {
		if bytes := must[klog.LogInfo](t)(appendValues(t, log, value).Info()).Bytes; bytes > limit+limit/4+1<<20+2*size {
			t.Fatalf("the log has %d bytes", bytes)
		}
	}
}

func TestApplicationDeletesNothingForACodec(t *testing.T) {
	for application, start := range map[bool]int64{true: 0, false: 1} {
		now := time.UnixMilli(t0)
		manager := opened(t, &klog.Options{Application: application, Clock: now})
		log := appendValues(t, logOf(t, manager, klog.Config{"compression.type": "lz4"}), "v")
		must[time.Time](t)(manager.Tick(now.Add(8 * 24 * time.Hour)))
		must[klog.RetainResult](t)(log.Retain(nil))
		expectEqual(t, must[klog.LogInfo](t)(log.Info()).LogStartOffset, start)
		if application {
			expectEqual(t, must[map[string]klog.ConfigEntry](t)(log.DescribeConfig())["retention.ms"].Suspended, "application")
		}
	}
}

func TestApplicationRefusesAMisspeltKey(t *testing.T) {
	_, err := klog.Open(ctx, []string{t.TempDir()}, &klog.Options{Application: true, Properties: "topic.orders.cleanup.polcy=compact"})
	expectError(t, err, klog.ErrUnknownConfig)
	if !strings.Contains(err.Error(), "cleanup.policy") {
		t.Error(err)
	}
}

func TestApplicationStartsNoThreadIfDeclined(t *testing.T) {
	runs := func() bool { return slices.Contains(ofLibrary(t), "klog-background") }
	for _, opts := range applicationOptions() {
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
func TestApplicationLogsAWarningOnceAndPrintsNothing(t *testing.T) {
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
	for _, opts := range applicationOptions() {
		output, dirs := captureLog(t), []string{t.TempDir()}
		manager := must[*klog.Manager](t)(klog.Open(ctx, dirs, &opts))
		appendValues(t, logOf(t, manager, nil), "v")
		expectError(t, manager.Abandon(), nil)
		expectError(t, must[*klog.Manager](t)(klog.Open(ctx, dirs, &opts)).Close(), nil)
		output.expect(t, "WARN recovered ", 1)
	}
}
