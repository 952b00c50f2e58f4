//go:build cgo

package klog

import (
	"context"
	"iter"
)

// OwnedRecords yields the records from an offset, or from FromEarliest, to the log end. With ReadOptions.Follow it
// waits there until ctx is done. Each record is a copy that the caller may keep; Records and Follow avoid the copy.
func (l *Log) OwnedRecords(ctx context.Context, from int64, opts *ReadOptions) iter.Seq2[Record, error] {
	return l.records(ctx, from, opts, true)
}

// OwnedRecords is like All, but each record is a copy that the caller may keep.
func (c *Cursor) OwnedRecords(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { c.each(ctx, true, yield) }
}
