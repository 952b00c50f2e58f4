package klog_test

import (
	"errors"
	"maps"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestCompactAddsNoRetentionThatWasNotAskedFor(t *testing.T) {
	for _, c := range []struct {
		typed klog.TopicConfig
		want  klog.Config
	}{
		{klog.TopicConfig{Compact: true, RetentionBytes: -1}, klog.Config{"cleanup.policy": "compact", "retention.bytes": "-1"}},
		{klog.TopicConfig{Compact: true, Retention: -1}, klog.Config{"cleanup.policy": "compact", "retention.ms": "-1"}},
		{
			klog.TopicConfig{Compact: true, RetentionBytes: 9},
			klog.Config{"cleanup.policy": "compact,delete", "retention.bytes": "9", "retention.ms": "-1"},
		},
	} {
		if got := c.typed.Config(); !maps.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.typed, got, c.want)
		}
	}
}

func TestAlteredKeysAreStoredAndNothingExpiresUnasked(t *testing.T) {
	dirs, start := []string{t.TempDir()}, time.UnixMilli(1700000000000)
	manager := must[*klog.Manager](t)(klog.Open(t.Context(), dirs, &klog.Options{Clock: start}))
	log := must[*klog.Log](t)(manager.Log("orders", 0, &klog.LogOptions{Create: true}))
	_, appended := log.AppendOne([]byte("order-7"), []byte("paid"), start)
	_, ticked := manager.Tick(start.Add(8 * 24 * time.Hour))
	if err := log.AlterConfig(nil, "retention.m"); !errors.Is(err, klog.ErrUnknownConfig) {
		t.Error(err)
	}
	if err := errors.Join(appended, ticked,
		log.AlterConfig(klog.Config{"max.message.bytes": "5000", "flush.ms": "1", "segment.ms": "1"}),
		log.AlterConfig(nil, "flush.ms", "segment.ms"), manager.Close()); err != nil {
		t.Fatal(err)
	}

	manager = must[*klog.Manager](t)(klog.Open(t.Context(), dirs, &klog.Options{Clock: start}))
	defer manager.Close()
	log = must[*klog.Log](t)(manager.Log("orders", 0, nil))
	if info, err := log.Info(); err != nil || info.LogStartOffset != 0 {
		t.Error(info, err)
	}
	entries := must[map[string]klog.ConfigEntry](t)(log.DescribeConfig())
	for key, want := range map[string]klog.ConfigEntry{
		"max.message.bytes": {Value: "5000", Source: "DYNAMIC_TOPIC_CONFIG"},
		"segment.ms":        {Value: "604800000", Source: "DEFAULT_CONFIG"},
		"retention.ms":      {Value: "-1", Source: "DEFAULT_CONFIG"},
	} {
		if entries[key] != want {
			t.Errorf("%s: got %v, want %v", key, entries[key], want)
		}
	}
}
