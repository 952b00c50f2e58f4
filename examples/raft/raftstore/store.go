// Package raftstore implements the LogStore and the StableStore of github.com/hashicorp/raft on klog's log API.
// Every change is synced before its call returns, and all methods are safe for concurrent use.
package raftstore

import (
	"context"
	"errors"
	"strconv"

	klog "klog/bindings/go"
)

// Values for the segment size of Open.
const (
	MinSegmentBytes     = 1 << 20
	DefaultSegmentBytes = 64 << 20
)

// Store holds the two stores of one node, in one log directory.
type Store struct {
	*LogStore
	*StableStore
	manager *klog.Manager
}

// Open opens or creates the stores in dir. An entry must fit in segmentBytes, and space is freed a segment at a time.
func Open(dir string, segmentBytes int) (*Store, error) {
	manager, err := klog.Open(context.Background(), []string{dir}, &klog.Options{
		CreateDirs: true,
		// The default truncates at a corrupt batch, so the node would forget entries or a vote that it has acknowledged.
		Config: klog.Config{"klog.on.corruption": "fail"},
	})
	if err != nil {
		return nil, err
	}
	logs, err := openLogStore(manager, segmentBytes)
	if err != nil {
		return nil, errors.Join(err, manager.Close())
	}
	stable, err := openStableStore(manager)
	if err != nil {
		return nil, errors.Join(err, manager.Close())
	}
	return &Store{logs, stable, manager}, nil
}

// Close closes both stores. Shut raft down first.
func (s *Store) Close() error { return s.manager.Close() }

// openLog opens a log without limits, so that only raft deletes its records.
func openLog(manager *klog.Manager, topic string, segmentBytes int) (*klog.Log, error) {
	log, err := manager.Log(topic, 0, &klog.LogOptions{Create: true, Config: klog.Config{
		"segment.bytes":        strconv.Itoa(segmentBytes),
		"index.interval.bytes": "0", // Index every batch, so that a read needs no scan.
	}})
	if err != nil {
		return nil, err
	}
	// A kill between a write and its sync leaves records in the page cache. Raft takes all that it can read as durable.
	return log, log.Flush(-1)
}

// deleteBefore deletes the records before offset, and removes the segments that hold no others.
func deleteBefore(log *klog.Log, offset int64) error {
	if _, err := log.DeleteRecords(offset); err != nil {
		return err
	}
	_, err := log.Retain(nil)
	return err
}
