package klog_test

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	klog "klog/bindings/go"
)

func managerOf(t *testing.T, dirs ...string) *klog.Manager {
	t.Helper()
	manager := must[*klog.Manager](t)(klog.Open(ctx, dirs, &klog.Options{NoBackground: true}))
	t.Cleanup(func() { expectError(t, manager.Close(), nil) })
	return manager
}

// dirOfNewLog creates a partition of orders, and returns its log directory.
func dirOfNewLog(t *testing.T, manager *klog.Manager, partition int32, opts *klog.CreateOptions) string {
	t.Helper()
	log := must[*klog.Log](t)(manager.CreateLog("orders", partition, opts))
	return filepath.Dir(filepath.Dir(must[[]klog.Segment](t)(log.Segments())[0].Path))
}

func TestANewLogIsCreatedBesideAnOfflineDirectory(t *testing.T) {
	dead, healthy := filepath.Join(t.TempDir(), "dead"), t.TempDir()
	expectError(t, os.WriteFile(dead, nil, 0o644), nil)
	manager := managerOf(t, dead, healthy)
	expectEqual(t, must[klog.Info](t)(manager.Info()).DirsOffline, 1)
	expectEqual(t, must[*[16]byte](t)(manager.DirID(0)), nil)

	expectError(t, errorOf(manager.Log("orders", 0, &klog.LogOptions{Create: true})), klog.ErrKafkaStorage)
	expectError(t, errorOf(manager.CreateLog("orders", 0, nil)), klog.ErrKafkaStorage)
	expectError(t, errorOf(manager.CreateLog("orders", 0, &klog.CreateOptions{Dir: healthy})), klog.ErrKafkaStorage)
	expectEqual(t, dirOfNewLog(t, manager, 0, &klog.CreateOptions{New: true}), healthy)

	log := appendValues(t, must[*klog.Log](t)(manager.Log("orders", 0, nil)), "a", "b")
	expectError(t, log.CommitOffset("mail", 2, klog.Fsync), nil)
	expectEqual(t, must[int64](t)(log.CommittedOffset("mail")), 2)
}

func TestCreationFallsBackPastADirectoryThatRejectsIt(t *testing.T) {
	rejecting, healthy := t.TempDir(), t.TempDir()
	manager := must[*klog.Manager](t)(klog.Open(ctx, []string{rejecting, healthy}, &klog.Options{NoBackground: true}))
	expectError(t, os.Rename(rejecting, filepath.Join(t.TempDir(), "moved")), nil)
	expectError(t, os.WriteFile(rejecting, nil, 0o644), nil)
	for partition := range int32(3) {
		expectEqual(t, dirOfNewLog(t, manager, partition, &klog.CreateOptions{New: true}), healthy)
	}
	expectError(t, manager.Close(), klog.ErrKafkaStorage)
}

func TestALogIsCreatedInTheDirectoryWithAnID(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	manager := managerOf(t, first, second)
	// The zero bytes must not end the id, as they would end a path.
	id := [16]byte{0, 0xff, 0, 7, 15: 9}
	expectError(t, manager.WriteMeta(1, "cluster", 1, &id), nil)
	expectEqual(t, must[*[16]byte](t)(manager.DirID(0)), nil)
	expectEqual(t, *must[*[16]byte](t)(manager.DirID(1)), id)
	for _, index := range []int{2, -1, math.MinInt} {
		expectError(t, errorOf(manager.DirID(index)), klog.ErrLogDirNotFound)
	}

	for partition := range int32(3) {
		expectEqual(t, dirOfNewLog(t, manager, partition, &klog.CreateOptions{DirectoryID: &id}), second)
	}
	expectEqual(t, dirOfNewLog(t, manager, 3, &klog.CreateOptions{DirectoryID: &[16]byte{1}}), first)
	expectEqual(t, dirOfNewLog(t, manager, 4, &klog.CreateOptions{DirectoryID: &id, Dir: first}), first)
	expectEqual(t, dirOfNewLog(t, manager, 0, &klog.CreateOptions{Dir: first}), second)
}

func TestCreateLogAppliesTheOptionsOfLog(t *testing.T) {
	id := [16]byte{1, 2, 3}
	log := must[*klog.Log](t)(opened(t, nil).CreateLog("orders", 0, &klog.CreateOptions{
		Config: klog.Config{"max.message.bytes": "100"}, TopicID: &id, ManualHighWatermark: true,
	}))
	info := must[klog.LogInfo](t)(appendValues(t, log, "a").Info())
	expectEqual(t, *info.TopicID, id)
	expectEqual(t, info.HighWatermark, 0)
	expectError(t, errorOf(log.Append([]klog.Record{record("k", strings.Repeat("v", 100))}, nil)), klog.ErrMessageTooLarge)
}

func TestAPauseOfCleaningEndsWithItsLog(t *testing.T) {
	manager, compacted := opened(t, nil), klog.Config{"cleanup.policy": "compact"}
	paused := logOf(t, manager, compacted)
	expectError(t, paused.PauseCleaning(), nil)
	expectError(t, paused.Delete(), nil)
	log := appendValues(t, logOf(t, manager, compacted), "a", "b", "c")
	expectEqual(t, must[klog.CleanResult](t)(log.Clean(ctx, &klog.CleanOptions{Roll: true})).DroppedSuperseded, 2)
}
