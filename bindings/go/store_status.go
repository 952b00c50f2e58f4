package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"context"
	"strconv"
	"time"
)

// StoreStatus describes a store. In it and its parts, a negative number means none.
type StoreStatus struct {
	Bytes, MaxBytes int64
	// OwnerPID is the process that executes the operations of all others.
	OwnerPID int
	// Topics are the topics by name.
	Topics map[string]TopicStatus
}

// TopicStatus describes a topic.
type TopicStatus struct {
	// Kind is KindExisting if no program has declared one.
	Kind                     TopicKind
	Partitions               int
	Bytes, Records, MaxBytes int64
	MaxAge                   time.Duration
	// Error says why the topic's calls fail, or is empty.
	Error string
	// Groups are the topic's groups by name.
	Groups map[string]GroupStatus
}

// GroupStatus describes a group of a topic.
type GroupStatus struct {
	// Members counts the open subscriptions.
	Members int
	// Lag counts the records from the first unfinished one to the end of the topic.
	Lag int64
	// These count the records that wait for a worker, are held by one, wait for a retry, and are dead letters.
	Waiting, Running, Delayed, Dead int64
	// OldestAge is the age of the oldest unfinished record.
	OldestAge time.Duration
	// Blocker says what keeps the group from continuing, or is empty.
	Blocker string
}

// Status lists the topics with their sizes, and their groups with their lag.
func (s *Store) Status(ctx context.Context) (StoreStatus, error) {
	all, err := s.readText(ctx, func(call *C.klog_call, buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_store_status(s.c, call, buf, size, needed, err)
	})
	status := StoreStatus{Topics: map[string]TopicStatus{}}
	for _, line := range lines(all) {
		switch l := storeLine(fields(line)); l[0] {
		case "store":
			status.Bytes, status.MaxBytes, status.OwnerPID = l.number(1), l.number(2), int(l.number(3))
		case "topic":
			status.Topics[l.name(1)] = TopicStatus{
				Kind: topicKindNamed(l[2]), Partitions: int(l.number(3)), Bytes: l.number(4), Records: l.number(5),
				MaxBytes: l.number(6), MaxAge: l.duration(7), Error: l[8], Groups: map[string]GroupStatus{},
			}
		case "group":
			status.Topics[l.name(1)].Groups[l.name(2)] = GroupStatus{
				Members: int(l.number(3)), Lag: l.number(4), Waiting: l.number(5), Running: l.number(6),
				Delayed: l.number(7), Dead: l.number(8), OldestAge: l.duration(9), Blocker: l[10],
			}
		}
	}
	return status, err
}

// storeLine holds the fields of a line of a store's status or events.
type storeLine []string

// name restores the valid name "-", which fields reads as empty.
func (l storeLine) name(i int) string { return cmp.Or(l[i], "-") }

func (l storeLine) number(i int) int64 {
	value, _ := strconv.ParseInt(l[i], 10, 64)
	return value
}

func (l storeLine) duration(i int) time.Duration {
	return time.Duration(l.number(i)) * time.Millisecond
}
