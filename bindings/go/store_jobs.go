package klog

// #include "shim.h"
import "C"

import (
	"context"
	"encoding/hex"
	"fmt"
	"math"
	"strings"
	"time"
)

// JobState says what a job is waiting for.
type JobState string

const (
	// JobScheduled is a send for later, or a schedule. It is not in its topic yet, and belongs to no group.
	JobScheduled JobState = "scheduled"
	// JobWaiting is due, and waits for a member or for an earlier job of its key.
	JobWaiting JobState = "waiting"
	// JobRunning is held by a worker.
	JobRunning JobState = "running"
	// JobDelayed waits for its next attempt.
	JobDelayed JobState = "delayed"
	// JobDead is a dead letter.
	JobDead JobState = "dead"
)

var jobStates = map[JobState]C.uint32_t{
	"": C.KLOG_JOBS_ANY, JobScheduled: C.KLOG_JOBS_SCHEDULED, JobWaiting: C.KLOG_JOBS_WAITING,
	JobRunning: C.KLOG_JOBS_RUNNING, JobDelayed: C.KLOG_JOBS_DELAYED, JobDead: C.KLOG_JOBS_DEAD,
}

// JobFilter selects the jobs of a topic that match every field that is not zero.
type JobFilter struct {
	// Group is the group whose unfinished and dead jobs are selected. Without one, the scheduled sends are.
	Group string
	State JobState
	Key   []byte
	// ID is that of one JobInfo.
	ID string
}

// JobInfo describes one job at one moment.
type JobInfo struct {
	// ID is "PARTITION:OFFSET", or the id of a scheduled send.
	ID    string
	State JobState
	// Value has only the first 1,024 bytes.
	Key, Value []byte
	Attempts   int
	// Due is when it is sent or tried again, or when its time limit ends. It may be zero.
	Due time.Time
	// HolderPID is the process that runs it, or -1.
	HolderPID int
	// Error says why its last attempt has failed, and Schedule is the rule of a schedule. Both may be empty.
	Error, Schedule string
}

// JobPage is a part of a listing.
type JobPage struct {
	Jobs []JobInfo
	// Next is where the listing continues, or "" at its end.
	Next string
}

// ListJobs lists up to limit jobs. Pass "" as after for the first page, and then the Next of the previous one.
func (t *Topic) ListJobs(ctx context.Context, filter JobFilter, after string, limit int) (JobPage, error) {
	raw, err := filter.raw(after)
	if err != nil {
		return JobPage{}, err
	}
	at, size := chars(t.name)
	most := C.uint32_t(min(max(limit, 0), math.MaxInt32))
	all, err := t.store.readText(ctx, func(call *C.klog_call, buf *C.char, capacity C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_go_list_jobs(t.store.c, at, size, raw, terminated(filter.Group), terminated(filter.ID), first(filter.Key),
			terminated(after), most, call, buf, capacity, needed, err)
	})
	var page JobPage
	for _, line := range lines(all) {
		// Unlike fields, this keeps "-", which stands for null.
		switch l := storeLine(strings.Split(line, "\t")); l[0] {
		case "job":
			page.Jobs = append(page.Jobs, l.job())
		case "next":
			page.Next = l[1]
		}
	}
	return page, err
}

func (l storeLine) job() JobInfo {
	job := JobInfo{
		ID: unescape.Replace(l[1]), State: JobState(l[2]), Key: l.data(3), Value: l.data(4), Attempts: int(l.number(5)),
		HolderPID: int(l.number(7)), Error: unescape.Replace(l[8]), Schedule: unescape.Replace(l[9]),
	}
	if due := l.number(6); due >= 0 {
		job.Due = time.UnixMilli(due)
	}
	return job
}

func (l storeLine) data(i int) []byte {
	data, err := hex.DecodeString(l[i])
	if err != nil {
		return nil
	}
	return data
}

// RetryJobs durably makes the selected jobs due now, and returns their number. A scheduled send is made, a delayed job
// stops waiting, and a dead one gets new attempts. The filter needs a State, a Key or an ID. A schedule is affected only
// by its ID, and a running job by its ID or State.
func (t *Topic) RetryJobs(ctx context.Context, filter JobFilter) (int64, error) {
	return t.changeJobs(ctx, filter, 0)
}

// DiscardJobs durably finishes jobs without running them, and returns their number. It selects them as RetryJobs does,
// and also waiting ones. Work ends the context of a running handler, unless the handler passes its own.
func (t *Topic) DiscardJobs(ctx context.Context, filter JobFilter) (int64, error) {
	return t.changeJobs(ctx, filter, 1)
}

func (t *Topic) changeJobs(ctx context.Context, filter JobFilter, discards C.int) (int64, error) {
	raw, err := filter.raw("")
	if err != nil {
		return 0, err
	}
	at, size := chars(t.name)
	defer spareOwnJob(ctx)()
	var count C.uint64_t
	err = t.store.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_go_change_jobs(t.store.c, at, size, raw, terminated(filter.Group), terminated(filter.ID), first(filter.Key),
			discards, call, &count, err)
	})
	return int64(count), err
}

// raw checks the filter, and returns its C form without the pointers.
func (f JobFilter) raw(after string) (C.klog_job_filter, error) {
	state, known := jobStates[f.State]
	raw := C.klog_job_filter{struct_size: C.sizeof_klog_job_filter, state: state, key_len: C.uint64_t(len(f.Key))}
	if !known {
		return raw, invalidArgument(fmt.Sprintf("unknown job state %q", f.State))
	}
	return raw, checkTerminable(f.Group, f.ID, after)
}

// PauseGroup durably stops the deliveries to a group. Its members can still answer the records that they have.
func (t *Topic) PauseGroup(ctx context.Context, group string) error { return t.pause(ctx, group, 1) }

// ResumeGroup durably undoes PauseGroup.
func (t *Topic) ResumeGroup(ctx context.Context, group string) error { return t.pause(ctx, group, 0) }

func (t *Topic) pause(ctx context.Context, group string, paused C.uint32_t) error {
	at, size := chars(t.name)
	groupAt, groupSize := requiredChars(group)
	return t.store.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_pause_group(t.store.c, at, size, groupAt, groupSize, paused, call, err)
	})
}

// RenameGroup gives a group another name, with its offsets, jobs and dead letters. It returns ErrBusy while the group
// has members. After a crash, repeat the call.
func (t *Topic) RenameGroup(ctx context.Context, group, name string) error {
	at, size := chars(t.name)
	groupAt, groupSize := requiredChars(group)
	nameAt, nameSize := requiredChars(name)
	return t.store.changes.call(ctx, func(call *C.klog_call, err *C.klog_error) C.klog_status {
		return C.klog_store_rename_group(t.store.c, at, size, groupAt, groupSize, nameAt, nameSize, call, err)
	})
}
