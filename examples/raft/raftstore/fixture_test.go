package raftstore

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	klog "klog/bindings/go"
)

// fixture is a store in a temporary directory.
type fixture struct {
	*Store
	t            *testing.T
	dir          string
	segmentBytes int
}

func newFixture(t *testing.T, segmentBytes int) *fixture {
	klog.SetLogWarnings(false)
	f := &fixture{t: t, dir: t.TempDir(), segmentBytes: segmentBytes}
	f.open()
	t.Cleanup(func() { check(t, f.Close()) })
	return f
}

func (f *fixture) open() {
	store, err := Open(f.dir, f.segmentBytes)
	check(f.t, err)
	f.Store = store
}

func (f *fixture) reopen() {
	check(f.t, f.Close())
	f.open()
}

func (f *fixture) crash() {
	check(f.t, f.manager.Abandon())
	f.open()
}

func (f *fixture) expectRange(first, last uint64) {
	f.t.Helper()
	foundFirst, err := f.FirstIndex()
	check(f.t, err)
	foundLast, err := f.LastIndex()
	check(f.t, err)
	if foundFirst != first || foundLast != last {
		f.t.Fatalf("the store has entries %d to %d, expected %d to %d", foundFirst, foundLast, first, last)
	}
	for _, index := range []uint64{0, first - 1, last + 1, math.MaxUint64} {
		if err := f.GetLog(index, new(raft.Log)); err != raft.ErrLogNotFound {
			f.t.Fatalf("GetLog(%d) returned %v, expected ErrLogNotFound", index, err)
		}
	}
}

// segments returns the segment files of a topic, including those that are only marked as deleted.
func (f *fixture) segments(topic string) []string {
	paths, err := filepath.Glob(filepath.Join(f.dir, topic+"-0", "*.log*"))
	check(f.t, err)
	return paths
}

// corrupt flips a bit in the first occurrence of data in a topic's first segment.
func (f *fixture) corrupt(topic string, data []byte) {
	path := f.segments(topic)[0]
	content, err := os.ReadFile(path)
	check(f.t, err)
	content[bytes.Index(content, data)+len(data)/2] ^= 1
	check(f.t, os.WriteFile(path, content, 0o644))
}

func newEntries(first, last, term uint64, size int) (entries []*raft.Log) {
	for index := first; index <= last; index++ {
		entries = append(entries, &raft.Log{Index: index, Term: term, Data: dataOf(index, term, size)})
	}
	return entries
}

func dataOf(index, term uint64, size int) []byte {
	return bytes.Repeat([]byte{byte(index), byte(term)}, size/2)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
