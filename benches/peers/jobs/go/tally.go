package main

import (
	"encoding/binary"
	"log"
	"sync/atomic"
	"time"
)

const jobSize = 200

// newJob starts with the job's number and the present time. That is the wall clock, which all processes share.
func newJob(number int) []byte {
	job := make([]byte, jobSize)
	binary.LittleEndian.PutUint64(job, uint64(number))
	binary.LittleEndian.PutUint64(job[8:], uint64(time.Now().UnixNano()))
	return job
}

// tally records the jobs that the workers handle. Its slices are indexed by a job's number.
type tally struct {
	isHandled  []atomic.Bool
	delays     []float64
	count      atomic.Int64
	start      time.Time
	allHandled chan struct{}
}

func newTally(count int) *tally {
	return &tally{isHandled: make([]atomic.Bool, count), delays: make([]float64, count), allHandled: make(chan struct{})}
}

// add is the handler.
func (t *tally) add(job []byte) {
	now := time.Now()
	number, sent := binary.LittleEndian.Uint64(job), int64(binary.LittleEndian.Uint64(job[8:]))
	if t.isHandled[number].Swap(true) {
		log.Fatalf("job %d was handled twice", number)
	}
	t.delays[number] = time.Duration(now.UnixNano() - sent).Seconds()
	switch t.count.Add(1) {
	case 1:
		t.start = now
	case int64(len(t.delays)):
		close(t.allHandled)
	}
}

// finish returns the time from the first handler until the queue has all acknowledgements, which may lag behind the handlers.
func (t *tally) finish(jobs queue) time.Duration {
	<-t.allHandled
	for jobs.unfinished() > 0 {
		time.Sleep(200 * time.Microsecond)
	}
	return time.Since(t.start)
}
