package klog

// #include "shim.h"
import "C"

import (
	"errors"
	"sync"
	"sync/atomic"
)

// resultsKept is how many results outlive an appender: as many as the library guarantees while it is open.
const resultsKept = 16_000

// tickets closes an appender and keeps its results. It does not refer to the Appender, so that a forgotten one is
// still collected.
type tickets struct {
	c      C.klog_appender
	issued atomic.Uint64

	mu      sync.Mutex // held during the close
	closed  bool
	first   uint64 // the ticket of results[0]
	results []ticketResult
}

type ticketResult struct {
	AppendResult
	err *Error
}

// close returns once the appender is closed. Only the first call returns the error.
func (t *tickets) close(m *Manager, flags C.uint32_t) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}
	t.closed = true
	defer m.appenders.Delete(t)
	defer C.klog_appender_close(t.c, C.KLOG_CLOSE_DISCARD, nil)
	err := cError()
	failed := newError(C.klog_appender_close(t.c, flags|C.KLOG_CLOSE_KEEP_RESULTS, &err), &err)

	// Tickets are consecutive. A concurrent Add may not have counted its ticket yet.
	issued := t.issued.Load()
	t.first = max(issued, resultsKept) - resultsKept + 1
	for ticket := t.first; ; ticket++ {
		result := C.klog_append_result{struct_size: C.sizeof_klog_append_result, first_offset: -1, last_offset: -1}
		e, _ := newError(C.klog_appender_wait(t.c, C.uint64_t(ticket), -1, C.klog_cancel{}, &result, &err), &err).(*Error)
		if ticket > issued && e != nil && (e.Misuse || e.Fatal) {
			return failed
		}
		t.results = append(t.results, ticketResult{appendResult(&result), e})
	}
}

// kept returns a ticket's result, or false if the appender is open.
func (t *tickets) kept(ticket uint64) (ticketResult, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ticket < t.first || ticket-t.first >= uint64(len(t.results)) {
		expired := statusError(C.KLOG_ERR_INVALID_ARGUMENT).(*Error)
		expired.Msg = "the ticket has expired: its result is no longer kept"
		return ticketResult{err: expired}, t.closed
	}
	return t.results[ticket-t.first], true
}

// closeAppenders closes the open appenders before their manager.
func (m *Manager) closeAppenders(flags C.uint32_t) error {
	var failed []error
	for open := range m.appenders.Range {
		failed = append(failed, open.(*tickets).close(m, flags))
	}
	return errors.Join(failed...)
}
