package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
	klog "klog/bindings/go"
)

// The origin Replication takes many batches in one append, keeps their offsets, and ignores max.message.bytes.
var replicated = &klog.AppendOptions{Origin: klog.Replication, Durability: klog.Fsync}

// The leader epoch is always 0. It cannot hold a term, which has 64 bits, and each change of it would cost extra syncs.
var epochZero = &klog.AppendOptions{LeaderEpoch: new(int32)}

// entryWriter appends entries to a log, and reuses its buffers.
type entryWriter struct {
	log      *klog.Log
	maxBytes int // An append must fit in a segment.

	value   []byte
	batch   klog.Batch
	batches []byte
}

// write appends the entries with one write and one sync, unless they exceed a segment.
//
// Each entry is a batch of its own. Raft may truncate at any index, and klog removes only whole batches.
func (w *entryWriter) write(entries []*raft.Log) (err error) {
	now := time.Now()
	w.batches = w.batches[:0]
	for _, entry := range entries {
		w.value = appendEntry(w.value[:0], entry)
		w.batch.Reset()
		w.batch.AddKeyValue(nil, w.value, now)
		earlier := len(w.batches)
		if w.batches, err = w.batch.Encode(w.batches, int64(entry.Index), epochZero); err != nil {
			return err
		}
		if len(w.batches) > w.maxBytes && earlier > 0 {
			if _, err = w.log.AppendRaw(w.batches[:earlier], replicated); err != nil {
				return err
			}
			w.batches = append(w.batches[:0], w.batches[earlier:]...)
		}
	}
	_, err = w.log.AppendRaw(w.batches, replicated)
	return err
}
