package klog

// #include "shim.h"
import "C"

import (
	"bytes"
	"context"
	"iter"
	"math"
)

// NoLimit is the limit with which Topic.Scan and ReadKey return every record.
const NoLimit = math.MaxInt

// MaxOffset is the offset before which ReadKeyReverse starts at the latest record.
const MaxOffset int64 = math.MaxInt64

// direction is the flag of a call that selects the order of its records.
type direction C.uint32_t

const (
	forward  direction = 0
	backward direction = C.KLOG_CALL_REVERSE
)

// KeyRange selects the keys that match every field that is not nil. An empty slice is the empty key. Keys compare as in
// bytes.Compare, and the zero value selects all of them.
type KeyRange struct {
	// Prefix is what the keys start with.
	Prefix []byte
	// Start is the lowest key.
	Start []byte
	// End is the key before which the range ends.
	End []byte
	// After is the key after which the range starts. To resume a scan, set it to the last key that the scan returned.
	// A reverse scan continues below it.
	After []byte
}

// lengths returns the range without its pointers, which shim.h adds.
func (k KeyRange) lengths() C.klog_key_range {
	return C.klog_key_range{
		struct_size: C.sizeof_klog_key_range,
		prefix_len:  C.uint64_t(len(k.Prefix)), start_len: C.uint64_t(len(k.Start)),
		end_len: C.uint64_t(len(k.End)), after_len: C.uint64_t(len(k.After)),
	}
}

// Scan yields what Get would return for the first limit keys in a range, in key order. It reads them a page at a time,
// and ends after yielding an error. The messages cannot be acknowledged.
//
// A scan blocks no writer, and is not a snapshot. It yields once each key that exists throughout it, with a record that
// was its latest meanwhile.
func (t *Topic) Scan(ctx context.Context, keys KeyRange, limit int) iter.Seq2[*Message, error] {
	return t.scan(ctx, keys, forward, limit)
}

// ScanReverse is like Scan, from the highest key in the range to the lowest. It continues below KeyRange.After; the other
// fields select the same keys in both directions.
func (t *Topic) ScanReverse(ctx context.Context, keys KeyRange, limit int) iter.Seq2[*Message, error] {
	return t.scan(ctx, keys, backward, limit)
}

func (t *Topic) scan(ctx context.Context, keys KeyRange, order direction, limit int) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		rest, left := keys, limit
		at, size := chars(t.name)
		for {
			page, more, err := t.page(ctx, t.store.read, order, left, func(r *pageReader, most C.size_t, call *C.klog_call, err *C.klog_error) C.klog_status {
				return C.klog_go_scan_keys(t.store.c, at, size, rest.lengths(), first(rest.Prefix), first(rest.Start), first(rest.End),
					first(rest.After), call, &r.deliveries[0], most, first(r.buf), C.size_t(len(r.buf)), &r.more, err)
			})
			if err != nil {
				yield(nil, err)
				return
			}
			if more {
				// The caller may change the message.
				rest.After = bytes.Clone(page[len(page)-1].Key)
			}
			for _, message := range page {
				if !yield(message, nil) {
					return
				}
			}
			if left -= len(page); left == 0 || !more {
				return
			}
		}
	}
}

// CountKeys counts the keys that Scan would yield, without reading their records.
func (t *Topic) CountKeys(ctx context.Context, keys KeyRange) (int64, error) {
	var count C.uint64_t
	at, size := chars(t.name)
	err := t.store.read(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_count_keys(t.store.c, at, size, keys.lengths(), first(keys.Prefix), first(keys.Start), first(keys.End),
			first(keys.After), call, &count, err)
	})
	return int64(count), err
}

// ReadKey returns the first limit records of a key in a history, in order, from the offset start on. It returns fewer
// only at the end, so start 0 and NoLimit return all. Records with a nil value are included. The messages cannot be
// acknowledged.
func (t *Topic) ReadKey(ctx context.Context, key []byte, start int64, limit int) ([]*Message, error) {
	return t.readKey(ctx, t.store.read, C.klog_txn{}, key, start, forward, limit)
}

// ReadKeyReverse is like ReadKey, for the last limit records below the offset before, the latest first. MaxOffset starts
// at the latest record. To continue, pass the offset of the last record returned.
func (t *Topic) ReadKeyReverse(ctx context.Context, key []byte, before int64, limit int) ([]*Message, error) {
	return t.readKey(ctx, t.store.read, C.klog_txn{}, key, before, backward, limit)
}

// ReadKey is like Topic.ReadKey. If the key gets another record before the commit, the transaction runs again. It
// returns only stored records, and not the transaction's own sends.
func (tx *Tx) ReadKey(topic *Topic, key []byte, start int64, limit int) (messages []*Message, err error) {
	return tx.readKey(topic, key, start, forward, limit)
}

// ReadKeyReverse is like Topic.ReadKeyReverse, with the condition of Tx.ReadKey.
func (tx *Tx) ReadKeyReverse(topic *Topic, key []byte, before int64, limit int) ([]*Message, error) {
	return tx.readKey(topic, key, before, backward, limit)
}

func (tx *Tx) readKey(topic *Topic, key []byte, start int64, order direction, limit int) (messages []*Message, err error) {
	err = tx.read(topic, key, func(run storeCaller) error {
		messages, err = topic.readKey(tx.ctx, run, tx.c, key, start, order, limit)
		return err
	})
	return messages, err
}

func (t *Topic) readKey(ctx context.Context, run storeCaller, txn C.klog_txn, key []byte, start int64, order direction, limit int) ([]*Message, error) {
	var all []*Message
	at, size := chars(t.name)
	for {
		page, more, err := t.page(ctx, run, order, limit-len(all), func(r *pageReader, most C.size_t, call *C.klog_call, err *C.klog_error) C.klog_status {
			return C.klog_go_read_key(t.store.c, txn, at, size, first(key), C.size_t(len(key)), C.int64_t(start), call,
				&r.deliveries[0], most, first(r.buf), C.size_t(len(r.buf)), &r.more, err)
		})
		if err != nil {
			return nil, err
		}
		if all = append(all, page...); len(all) == limit || !more {
			return all, nil
		}
		start = all[len(all)-1].Offset
		if order == forward {
			start++
		}
	}
}

// pageCall writes up to most records to r, and sets r.more.
type pageCall func(r *pageReader, most C.size_t, call *C.klog_call, err *C.klog_error) C.klog_status

// page reads up to limit records in one call. If more follow, it returns at least one.
func (t *Topic) page(ctx context.Context, run storeCaller, order direction, limit int, read pageCall) (page []*Message, more bool, failed error) {
	most, failed := pageSize(limit)
	if failed != nil {
		return nil, false, failed
	}
	r := pageReaders.Get().(*pageReader)
	defer pageReaders.Put(r)
	if err := run(ctx, r.fitting(func(call *C.klog_call, err *C.klog_error) C.klog_status {
		call.flags |= C.uint32_t(order)
		return read(r, most, call, err)
	})); err != nil {
		return nil, false, err
	}
	page, failed = r.messages(t.store, nil)
	return page, r.more != 0, failed
}
