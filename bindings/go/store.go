package klog

// #include "shim.h"
import "C"

import (
	"context"
	"sync"
)

// Store is a directory of topics. Several processes may open it at once. A Store, its topics, subscriptions and
// messages are safe for concurrent use. Calls that wait for records or space hold no thread, and end with their context.
type Store struct {
	c             C.klog_store
	dir           string
	events        *storeEvents
	reads         *gate
	lines         *keyLines
	subscriptions handles
	closing       sync.Once
	// The library has one lock for creating and closing handles. Transactions wait for this one instead, without a thread.
	txnHandles sync.Mutex
	// By *Subscription, the *Message whose loop a panic has left.
	abandoned sync.Map
	// The gates of the admin calls. A backup or verification takes long, and a subscribe can outlast a hung owner, so
	// neither may take the slots of the changes to topics, groups and jobs.
	changes, fileScans, subscribes *gate
}

// StoreOptions configure OpenStore.
type StoreOptions struct {
	// MaxBytes is the size limit, at least 1 MiB. It is stored: 0 keeps the stored one, and -1 removes it.
	MaxBytes int64
	// DeferSync lets sends return before they are synced, which follows within 100 ms.
	DeferSync bool
	// ReadOnly allows only gets and subscriptions without a group.
	ReadOnly bool
	// Exclusive makes other processes fail with ErrDirLocked.
	Exclusive bool
	// Salvage drops corrupt ranges during recovery, instead of failing their topic.
	Salvage bool
}

// OpenStore opens the store in dir, which is created and recovered as necessary. Warnings go to slog.Default. opts may
// be nil, and ctx cancels only this call.
func OpenStore(ctx context.Context, dir string, opts *StoreOptions) (*Store, error) {
	if err := checkABI(); err != nil {
		return nil, err
	}
	o := orZero(opts)
	with := C.klog_store_options{
		struct_size: C.sizeof_klog_store_options,
		max_bytes:   C.int64_t(o.MaxBytes),
		flags: C.KLOG_STORE_EVENTS | flagIf(o.DeferSync, C.KLOG_STORE_DEFER_SYNC) | flagIf(o.ReadOnly, C.KLOG_STORE_READ_ONLY) |
			flagIf(o.Exclusive, C.KLOG_STORE_EXCLUSIVE) | flagIf(o.Salvage, C.KLOG_STORE_SALVAGE),
	}
	var c C.klog_store
	at, size := requiredChars(dir)
	if err := callStore(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_open(at, size, &with, call, &c, err)
	}); err != nil {
		return nil, err
	}
	s := &Store{c: c, dir: dir}
	var failed error
	outsideBubble(func() {
		s.events, failed = startStoreEvents(c, dir)
		s.reads, s.lines = newGate(), newKeyLines()
		s.changes, s.fileScans, s.subscribes = newGate(), newGate(), newGate()
	})
	if failed != nil {
		C.klog_store_close(c, nil)
		return nil, failed
	}
	return s, nil
}

// Close closes the store and its subscriptions. Waiting and later calls return ErrClosed. Closing twice does nothing.
// To let running jobs finish, first cancel Topic.Work and wait for it to return.
func (s *Store) Close() (failed error) {
	s.closing.Do(func() {
		for key := range s.abandoned.Range {
			if subscription, is := key.(*Subscription); is {
				subscription.failAbandoned()
			}
		}
		// The close would discard the warnings that are still queued.
		_ = s.events.dispatchAll()
		err := cError()
		failed = newError(C.klog_store_close(s.c, &err), &err)
		s.events.join()
		s.subscriptions.removeAll()
	})
	return failed
}

// DeleteTopic deletes a topic with its records, groups and dead letters.
func (s *Store) DeleteTopic(ctx context.Context, name string) error {
	at, size := requiredChars(name)
	return s.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_delete_topic(s.c, at, size, call, err)
	})
}

// Backup copies the store to the directory target, or brings an earlier backup up to date. The backup is a store that
// can be opened. The next backup completes a cancelled one. opts may be nil.
func (s *Store) Backup(ctx context.Context, target string, opts *BackupOptions) error {
	if opts != nil && (opts.Keep != 0 || opts.Group != "") {
		return invalidArgument("the backup of a store takes neither Keep nor Group")
	}
	at, size := requiredChars(target)
	return s.fileScans.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_backup(s.c, at, size, orZero(opts).flags(), call, err)
	})
}

// Verify checks every file of the store. It returns ErrCorruptMessage with the first corruption.
func (s *Store) Verify(ctx context.Context) error {
	return s.fileScans.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_verify(s.c, call, err)
	})
}

// Metrics returns the metrics of the store and its logs as OpenMetrics text.
func (s *Store) Metrics(ctx context.Context) (string, error) {
	return s.readText(ctx, func(call *C.klog_call, buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_store_metrics(s.c, call, buf, size, needed, err)
	})
}
