package klog

/*
#include "shim.h"

#cgo noescape klog_go_ack_and_receive
#cgo nocallback klog_go_ack_and_receive
*/
import "C"

import (
	"runtime"
	"sync"
)

// exchanges lets the workers of one Work share the call that acknowledges their jobs and receives their next ones. The library
// does that for threads. But a goroutine that waits there holds its processor, and so keeps other workers from joining.
//
// One call runs at a time. Workers that finish a job meanwhile queue up, and the first of them leads the next call.
type exchanges struct {
	mu sync.Mutex
	// queue has the workers of the running call, starting with its leader, and then those that wait for the next.
	queue []*exchanger
	// room is the leader's memory for the received jobs.
	room []*Message
}

// exchanger is the part of one worker in the exchanges.
type exchanger struct {
	done C.klog_delivery
	// The leader sets next and err.
	next *Message
	err  error
	// mustLead is sent true if the worker leads the next call, and false once another has made the call for it.
	mustLead chan bool
}

func newExchanger() *exchanger { return &exchanger{mustLead: make(chan bool, 1)} }

// join acknowledges own.done. It returns the worker's next job, or nil if none can start at once.
func (e *exchanges) join(jobs *Subscription, own *exchanger) (*Message, error) {
	e.mu.Lock()
	e.queue = append(e.queue, own)
	isFirst := len(e.queue) == 1
	e.mu.Unlock()
	if isFirst {
		e.lead(jobs)
	} else if <-own.mustLead {
		// The workers of the previous call are runnable, and those with quick handlers can join this one.
		runtime.Gosched()
		e.lead(jobs)
	}
	return own.next, own.err
}

func (e *exchanges) lead(jobs *Subscription) {
	e.mu.Lock()
	workers := e.queue[:min(len(e.queue), pageRecords)]
	e.mu.Unlock()
	next, err := jobs.ackAndReceive(workers, e.room)
	e.mu.Lock()
	defer e.mu.Unlock()
	if isOwnerHung(err) {
		// As at a gate, those that wait do not start a timeout of their own.
		workers = e.queue
	}
	for i, worker := range workers {
		worker.next, worker.err = nil, err
		if i < len(next) {
			worker.next = next[i]
		}
		if i > 0 {
			worker.mustLead <- false
		}
	}
	if len(next) > 0 {
		clear(next)
		e.room = next
	}
	if e.queue = append(e.queue[:0], e.queue[len(workers):]...); len(e.queue) > 0 {
		e.queue[0].mustLead <- true
	}
}

// ackAndReceive returns at most one job for each worker.
func (s *Subscription) ackAndReceive(workers []*exchanger, room []*Message) ([]*Message, error) {
	r := pageReaders.Get().(*pageReader)
	defer pageReaders.Put(r)
	for i, worker := range workers {
		r.deliveries[i] = worker.done
	}
	var received C.size_t
	err := cError()
	status := C.klog_go_ack_and_receive(s.c, &r.deliveries[0], C.size_t(len(workers)), first(r.buf), C.size_t(len(r.buf)), &received, &err)
	if received == 0 {
		return nil, newError(status, &err)
	}
	return s.messages(r, room)
}
