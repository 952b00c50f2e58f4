package klog

// #include "shim.h"
import "C"

import (
	"fmt"
	"sync"
)

// One call of the library returns at most pageRecords records, and at most pageBytes unless a single record is larger.
const (
	pageRecords = 1024
	pageBytes   = 256 << 10
)

// pageReader is the memory of a call that returns several packed records.
type pageReader struct {
	messageReader
	deliveries []C.klog_delivery
	more       C.uint32_t
}

var pageReaders = sync.Pool{New: func() any {
	return &pageReader{messageReader: messageReader{buf: make([]byte, pageBytes)}, deliveries: make([]C.klog_delivery, pageRecords)}
}}

// pageSize returns how many records to ask for in one call.
func pageSize(limit int) (C.size_t, error) {
	if limit < 1 {
		return 0, invalidArgument(fmt.Sprintf("the limit is %d; ask for at least 1 record", limit))
	}
	return C.size_t(min(limit, pageRecords)), nil
}

// messages copies each record that was read, so that a message does not keep its whole page alive. The result uses the
// memory of room, if that is large enough.
func (r *pageReader) messages(store *Store, room []*Message) ([]*Message, error) {
	if err := r.decoder.begin(r.buf); err != nil {
		return nil, err
	}
	count := int(r.decoder.left)
	if room == nil || cap(room) < count {
		room = make([]*Message, count)
	}
	messages := room[:count]
	var record Record
	for i := range messages {
		if err := r.decoder.next(&record); err != nil {
			return nil, err
		}
		messages[i] = newMessage(store, r.deliveries[i])
		messages[i].Record = record.Clone()
	}
	return messages, nil
}
