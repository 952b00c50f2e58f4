package klog

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"runtime"
	"time"
	"unsafe"
)

// AppenderOptions configure an Appender. nil and the zero value select the defaults.
type AppenderOptions struct {
	// Append holds the options for each batch and may be nil. A Producer's sequence numbers start at BaseSequence and
	// continue across batches. ExpectedLogEnd and Origin are not allowed.
	Append *AppendOptions
	// BatchBytes is the uncompressed batch size, also limited by max.message.bytes. The default is 64 KiB.
	BatchBytes uint64
	// QueueBytes is the number of pending bytes at which Add blocks. The default is 16 MiB.
	QueueBytes uint64
	// Linger is how long a partial batch waits for more records. The default is no delay.
	Linger time.Duration
}

// Appender combines small appends from many goroutines into larger batches, which share one fsync with Durability
// Fsync (group commit). Records reach the log in ticket order. It is safe for concurrent use, including Close.
//
// A caller that waits for a ticket appends all pending records. Otherwise a library thread does; with
// Options.NoBackground, they stay queued until the queue is full, or until Flush or Close.
type Appender struct {
	log     *Log
	c       C.klog_appender
	cleanup runtime.Cleanup
	tickets *tickets
	// Who holds it may sleep in the library; the others wait for it without a thread.
	sleeper chan struct{}
}

// Appender opens an appender for the log. Close it before its manager, or leave that to Manager.Close.
func (l *Log) Appender(opts *AppenderOptions) (*Appender, error) {
	defer runtime.KeepAlive(l)
	with := C.klog_appender_options{struct_size: C.sizeof_klog_appender_options}
	var how *AppendOptions
	if opts != nil {
		how = opts.Append
		with.batch_bytes = C.uint64_t(opts.BatchBytes)
		with.queue_bytes = C.uint64_t(opts.QueueBytes)
		with.linger_us = C.int64_t(opts.Linger.Microseconds())
	}
	append := how.c()
	var c C.klog_appender
	err := cError()
	if status := C.klog_go_appender_open(l.c, &with, &append, &c, &err); status != C.KLOG_OK {
		return nil, l.failed(status, &err)
	}
	a := &Appender{log: l, c: c, tickets: &tickets{c: c}, sleeper: make(chan struct{}, 1)}
	l.manager.appenders.Store(a.tickets, nil)
	// A forgotten one may hold records: it is counted, and the manager's close appends them.
	noted, open := noteSite(), &l.manager.appenders
	a.cleanup = runtime.AddCleanup(a, func(t *tickets) {
		if _, is := open.Load(t); is {
			leaked.Add(1)
			tellLeak(noted)
		}
	}, a.tickets)
	return a, nil
}

// Ticket identifies the records of one Add. The zero value stands for no records.
type Ticket struct {
	appender *Appender
	number   uint64
}

// Add copies, validates and queues records, to be appended atomically and in order. Ticket.Wait reports errors that
// depend on the log. Add blocks only while the queue is full, until ctx is done. After an error nothing has been
// queued.
func (a *Appender) Add(ctx context.Context, records ...Record) (Ticket, error) {
	b := batches.Get().(*Batch)
	b.Reset()
	for i := range records {
		b.Add(&records[i])
	}
	ticket, err := a.AddBatch(ctx, b)
	if cap(b.buf) <= batchKept {
		batches.Put(b)
	}
	return ticket, err
}

// AddBatch is like Add, but takes a reusable Batch, which it does not modify.
func (a *Appender) AddBatch(ctx context.Context, b *Batch) (Ticket, error) {
	defer runtime.KeepAlive(a)
	if ctx.Err() != nil {
		return Ticket{}, a.log.named(cancelled(ctx))
	}
	packed := b.packed()
	var number C.uint64_t
	add := func(timeout C.int64_t) error {
		err := cError()
		return a.failed(C.klog_appender_add_packed(a.c, unsafe.Pointer(unsafe.SliceData(packed)), C.size_t(len(packed)),
			timeout, &number, &err), &err)
	}
	err := add(0)
	if err != nil && errors.Is(err, ErrQueueFull) {
		err = a.sleep(ctx, add)
	}
	if err != nil {
		return Ticket{}, err
	}
	if number != 0 {
		a.tickets.issued.Add(1)
	}
	return Ticket{a, uint64(number)}, nil
}

// sleepMS is how long a call that takes no token sleeps in the library before its context is looked at.
const sleepMS = 50

// sleep makes a call that may sleep, and makes it again while it times out. One goroutine an appender does at a time.
func (a *Appender) sleep(ctx context.Context, call func(timeout C.int64_t) error) error {
	for {
		select {
		case a.sleeper <- struct{}{}:
		case <-ctx.Done():
			return a.log.named(cancelled(ctx))
		}
		err := call(sleepMS)
		<-a.sleeper
		if err == nil || !errors.Is(err, ErrTimedOut) {
			return err
		}
		if ctx.Err() != nil {
			return a.log.named(cancelled(ctx))
		}
	}
}

// Wait blocks until the records are appended and, with Durability Fsync, synced. FirstOffset, LastOffset and Records
// describe the ticket; the other fields are those of its batch. If ctx is done first, the records stay
// queued and any goroutine can wait again. At least the last 16,000 results are kept, also after a close. It returns
// ErrClosed if a close discarded the records.
func (t Ticket) Wait(ctx context.Context) (AppendResult, error) {
	if t.number == 0 {
		return AppendResult{FirstOffset: -1, LastOffset: -1}, nil
	}
	return t.appender.wait(ctx, t.number)
}

func (a *Appender) wait(ctx context.Context, ticket uint64) (AppendResult, error) {
	defer runtime.KeepAlive(a)
	result := C.klog_append_result{struct_size: C.sizeof_klog_append_result}
	look := func(timeout C.int64_t, token C.klog_cancel) error {
		err := cError()
		return a.failed(C.klog_appender_wait(a.c, C.uint64_t(ticket), timeout, token, &result, &err), &err)
	}
	// This appends what there is, if nobody else does.
	failed := look(0, C.klog_cancel{})
	if failed != nil && errors.Is(failed, ErrTimedOut) {
		select {
		case a.sleeper <- struct{}{}:
			failed = a.log.named(cancellable(ctx, func(token C.klog_cancel, err *C.klog_error) C.klog_status {
				return C.klog_appender_wait(a.c, C.uint64_t(ticket), -1, token, &result, err)
			}))
			<-a.sleeper
		case <-ctx.Done():
			failed = a.log.named(cancelled(ctx))
		}
	}
	if failed != nil && errors.Is(failed, ErrClosed) {
		if kept, isClosed := a.tickets.kept(ticket); kept.err == nil {
			return kept.AppendResult, nil
		} else if isClosed {
			own := *kept.err
			failed = a.log.named(&own)
		}
	}
	if failed != nil {
		return AppendResult{FirstOffset: -1, LastOffset: -1}, failed
	}
	return appendResult(&result), nil
}

// Flush blocks until all records added so far are appended and, with Durability Fsync, synced. It returns the first
// error since the last flush, including errors of tickets that nobody waited for.
func (a *Appender) Flush(ctx context.Context) error {
	defer runtime.KeepAlive(a)
	if ctx.Err() != nil {
		return a.log.named(cancelled(ctx))
	}
	flush := func(timeout C.int64_t) error {
		err := cError()
		return a.failed(C.klog_appender_flush(a.c, timeout, &err), &err)
	}
	err := flush(0)
	if err != nil && errors.Is(err, ErrTimedOut) {
		err = a.sleep(ctx, flush)
	}
	return err
}

// Close flushes and closes the appender, and returns the flush error. Closing twice does nothing.
func (a *Appender) Close() error { return a.close(0) }

// Discard closes the appender and drops the queued records. Their tickets return ErrClosed.
func (a *Appender) Discard() error { return a.close(C.KLOG_CLOSE_DISCARD) }

func (a *Appender) close(flags C.uint32_t) error {
	a.cleanup.Stop()
	return a.log.named(a.tickets.close(a.log.manager, flags))
}

func (a *Appender) failed(status C.klog_status, err *C.klog_error) error {
	if status == C.KLOG_OK {
		return nil
	}
	return a.log.failed(status, err)
}
