package raftstore

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	klog "klog/bindings/go"
)

// A read returns its first batch even if that exceeds MaxBytes.
var oneBatch = &klog.ReadOptions{MaxBytes: 1}

var readBuffers = sync.Pool{New: func() any { return new([]byte) }}

// readEntry reads the entry at an index that the log holds.
func readEntry(log *klog.Log, index uint64, entry *raft.Log) error {
	buffer := readBuffers.Get().(*[]byte)
	defer readBuffers.Put(buffer)
	read, err := log.ReadRaw(context.Background(), int64(index), *buffer, oneBatch)
	if read.BytesNeeded > len(*buffer) {
		*buffer = make([]byte, read.BytesNeeded)
		read, err = log.ReadRaw(context.Background(), int64(index), *buffer, oneBatch)
	}
	if err != nil {
		return err
	}
	for record, err := range klog.Decode((*buffer)[:read.Bytes], nil) {
		if err != nil {
			return err
		}
		if record.Offset == int64(index) {
			return decodeEntry(index, record.Value, entry)
		}
	}
	return fmt.Errorf("entry %d is missing from the log", index)
}
