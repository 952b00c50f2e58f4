//go:build cgo

package klog

import (
	"sync"
	"time"
)

// watcher watches each job of one worker that runs for longer than delay.
//
// Starting a timer takes the scheduler's locks and may wake a thread, so jobs that follow each other share one. If it fires
// before the present job is due, it is set again for the remaining time.
type watcher struct {
	delay time.Duration
	// Times are measured from epoch, which takes one reading of the clock where time.Now takes two.
	epoch time.Time

	mu sync.Mutex
	// job is nil between jobs, and once it is being watched.
	job *runningJob
	due time.Duration
	// If isSet, fire will run no later than due.
	isSet bool
	timer *time.Timer
}

// newWatcher must run in the worker's bubble, if it has one.
func newWatcher(timeLimit time.Duration) *watcher {
	w := &watcher{delay: checkInterval, epoch: time.Now()}
	if timeLimit > 0 {
		w.delay = min(w.delay, timeLimit)
	}
	return w
}

// begin must precede the handler, and end must follow it.
func (w *watcher) begin(job *runningJob) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.job, w.due = job, time.Since(w.epoch)+w.delay
	if !w.isSet {
		w.set(w.delay)
	}
}

func (w *watcher) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.job = nil
}

// pause must be called when the worker waits or ends, so that an idle worker causes no wake-up.
func (w *watcher) pause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isSet {
		w.isSet = false
		w.timer.Stop()
	}
}

// set requires mu.
func (w *watcher) set(delay time.Duration) {
	w.isSet = true
	if w.timer == nil {
		w.timer = time.AfterFunc(delay, w.fire)
	} else {
		w.timer.Reset(delay)
	}
}

func (w *watcher) fire() {
	if job := w.takeDue(); job != nil {
		job.watch()
	}
}

// takeDue returns the present job if it is due.
func (w *watcher) takeDue() *runningJob {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isSet = false
	job := w.job
	if job == nil {
		return nil
	}
	if left := w.due - time.Since(w.epoch); left > 0 {
		w.set(left)
		return nil
	}
	w.job, job.ended = nil, make(chan struct{})
	return job
}
