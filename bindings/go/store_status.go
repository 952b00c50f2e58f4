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

// DetailedStatus is a StoreStatus with the figures for monitoring. Later releases may add fields to it and its parts.
type DetailedStatus struct {
	_ struct{}
	StoreStatus
	// FullRatio is how full the store is, from 0 to 1, or -1 if unknown. At 1 its limit or its disk refuses sends.
	FullRatio float64
	// Topics are the topics by name.
	Topics map[string]DetailedTopicStatus
}

// DetailedTopicStatus describes a topic in a DetailedStatus.
type DetailedTopicStatus struct {
	_ struct{}
	TopicStatus
	// Groups are the topic's groups by name.
	Groups map[string]DetailedGroupStatus
}

// DetailedGroupStatus describes a group in a DetailedStatus.
type DetailedGroupStatus struct {
	_ struct{}
	GroupStatus
	// OldestDue is how long the oldest waiting job has been due, or 0.
	OldestDue time.Duration
	// These count from the start of the present owner, and are 0 in a read-only store.
	FinishedJobs, FailedAttempts, DeadLetters int64
}

// Status lists the topics with their sizes, and their groups with their lag.
func (s *Store) Status(ctx context.Context) (StoreStatus, error) {
	status, err := s.DetailedStatus(ctx)
	return status.StoreStatus, err
}

// DetailedStatus is like Status, and also returns how full the store is and the job counters of each group.
func (s *Store) DetailedStatus(ctx context.Context) (DetailedStatus, error) {
	all, err := s.readText(ctx, func(call *C.klog_call, buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_store_status(s.c, call, buf, size, needed, err)
	})
	return parseStoreStatus(all), err
}

func parseStoreStatus(all string) DetailedStatus {
	status := DetailedStatus{
		StoreStatus: StoreStatus{Topics: map[string]TopicStatus{}}, FullRatio: -1, Topics: map[string]DetailedTopicStatus{},
	}
	for _, line := range lines(all) {
		switch l := storeLine(fields(line)); l[0] {
		case "store":
			status.Bytes, status.MaxBytes, status.OwnerPID = l.number(1), l.number(2), int(l.number(3))
			if l.number(4) >= 0 {
				status.FullRatio = float64(l.number(4)) / 1000
			}
		case "topic":
			topic := TopicStatus{
				Kind: topicKindNamed(l[2]), Partitions: int(l.number(3)), Bytes: l.number(4), Records: l.number(5),
				MaxBytes: l.number(6), MaxAge: l.duration(7), Error: l[8], Groups: map[string]GroupStatus{},
			}
			status.StoreStatus.Topics[l.name(1)] = topic
			status.Topics[l.name(1)] = DetailedTopicStatus{TopicStatus: topic, Groups: map[string]DetailedGroupStatus{}}
		case "group":
			group := GroupStatus{
				Members: int(l.number(3)), Lag: l.number(4), Waiting: l.number(5), Running: l.number(6),
				Delayed: l.number(7), Dead: l.number(8), OldestAge: l.duration(9), Blocker: l[10],
			}
			status.StoreStatus.Topics[l.name(1)].Groups[l.name(2)] = group
			status.Topics[l.name(1)].Groups[l.name(2)] = DetailedGroupStatus{
				GroupStatus: group, OldestDue: l.duration(11),
				FinishedJobs: l.number(12), FailedAttempts: l.number(13), DeadLetters: l.number(14),
			}
		}
	}
	return status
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
