//go:build cgo

package klog

import (
	"context"
	"iter"
)

// OwnedRecords yields the records from an offset, or from FromEarliest, to the log end. With ReadOptions.Follow it
// waits there until ctx is done. Each record is a copy that the caller may keep; Records and Follow avoid the copy.
func (l *Log) OwnedRecords(ctx context.Context, from int64, opts *ReadOptions) iter.Seq2[Record, error] {
	return cloned(l.records(ctx, from, opts))
}

// OwnedRecords is like All, but each record is a copy that the caller may keep.
func (c *Cursor) OwnedRecords(ctx context.Context) iter.Seq2[Record, error] {
	return cloned(c.All(ctx))
}

func cloned(records iter.Seq2[Record, error]) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		records(func(record Record, err error) bool { return yield(record.Clone(), err) })
	}
}

// Get returns a copy of the record at an offset. It returns nil at the log end, and if the record was compacted away
// or is hidden by the isolation. Outside the log it returns ErrOffsetOutOfRange.
func (l *Log) Get(offset int64, isolation Isolation) (*Record, error) {
	for record, err := range l.OwnedRecords(context.Background(), offset, &ReadOptions{Isolation: isolation, MaxRecords: 1}) {
		if err != nil || offset >= 0 && record.Offset != offset {
			return nil, err
		}
		return &record, nil
	}
	return nil, nil
}

// Last returns a copy of the last record that the isolation can read, or nil if there is none.
func (l *Log) Last(isolation Isolation) (*Record, error) {
	return l.Get(FromLast, isolation)
}
