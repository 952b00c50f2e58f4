package klog_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestSegmentsDescribeTheFilesOfALog(t *testing.T) {
	dir := t.TempDir()
	log := openedAt(t, dir, false)
	for _, timestamps := range [][]int64{{t0 + 5, t0 + 1}, {t0 + 2, t0 + 9, t0 + 3}} {
		for _, timestamp := range timestamps {
			must[int64](t)(log.AppendOne([]byte("k"), []byte("v"), time.UnixMilli(timestamp)))
		}
		must[int64](t)(log.Roll())
	}
	must[int64](t)(log.DeleteRecords(1))

	const batchBytes = 70
	path := func(base int) string { return filepath.Join(dir, "orders-0", fmt.Sprintf("%020d.log", base)) }
	expected := []klog.Segment{
		{BaseOffset: 0, EndOffset: 2, Bytes: 2 * batchBytes, MaxTimestamp: time.UnixMilli(t0 + 5), Path: path(0)},
		{BaseOffset: 2, EndOffset: 5, Bytes: 3 * batchBytes, MaxTimestamp: time.UnixMilli(t0 + 9), Path: path(2)},
		{BaseOffset: 5, EndOffset: 5, MaxTimestamp: klog.NoTimestamp, Path: path(5), Active: true},
	}
	segments := must[[]klog.Segment](t)(log.Segments())
	expectEqual(t, len(segments), len(expected))
	for i, segment := range segments {
		expectEqual(t, segment, expected[i])
		expectEqual(t, uint64(must[os.FileInfo](t)(os.Stat(segment.Path)).Size()), segment.Bytes)
	}

	expectError(t, log.Close(), nil)
	expectError(t, errorOf(log.Segments()), klog.ErrClosed)
}

func TestSegmentsAreCompleteIfTheLogRollsBetweenTwoCalls(t *testing.T) {
	const rolls = 40
	log := created(t, nil)
	roll := func() {
		for range rolls {
			must[int64](t)(appendValues(t, log, "v").Roll())
		}
	}
	roll()
	tooSmall := 0
	segments := must[[]klog.Segment](t)(klog.SegmentsWith(log, func() {
		if tooSmall++; tooSmall == 1 {
			roll()
		}
	}))
	expectEqual(t, tooSmall, 2)
	expectEqual(t, len(segments), 2*rolls+1)
	for i, segment := range segments {
		expectEqual(t, segment.BaseOffset, int64(i))
		expectEqual(t, filepath.Base(segment.Path), fmt.Sprintf("%020d.log", i))
		expectEqual(t, segment.Active, i == 2*rolls)
	}
}
