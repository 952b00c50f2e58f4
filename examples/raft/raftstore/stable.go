package raftstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"

	klog "klog/bindings/go"
)

// ErrKeyNotFound is the error for a key that was never set. Raft recognizes it by its text.
var ErrKeyNotFound = errors.New("not found")

// StableStore is a raft.StableStore. Raft has three small keys, so each change appends all keys as one batch, which makes
// the earlier batches obsolete. That batch must fit in MinSegmentBytes.
type StableStore struct {
	log    *klog.Log
	mutex  sync.Mutex
	values map[string][]byte
}

func openStableStore(manager *klog.Manager) (*StableStore, error) {
	log, err := openLog(manager, "stable", MinSegmentBytes)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for record, err := range log.Records(context.Background(), klog.FromEarliest) {
		if err != nil {
			return nil, err
		}
		values[string(record.Key)] = bytes.Clone(record.Value)
	}
	return &StableStore{log: log, values: values}, nil
}

// Set stores the value of a key.
func (s *StableStore) Set(key, value []byte) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	values := maps.Clone(s.values)
	values[string(key)] = bytes.Clone(value)
	var records []klog.Record
	for key, value := range values {
		records = append(records, klog.Record{Key: []byte(key), Value: value})
	}
	appended, err := s.log.Append(records, &klog.AppendOptions{Durability: klog.Fsync})
	if err != nil {
		return err
	}
	s.values = values
	info, err := s.log.Info()
	if err != nil || info.Segments == 1 {
		return err
	}
	return deleteBefore(s.log, appended.FirstOffset)
}

// Get returns the value of a key, or ErrKeyNotFound.
func (s *StableStore) Get(key []byte) ([]byte, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	value, found := s.values[string(key)]
	if !found {
		return nil, ErrKeyNotFound
	}
	return bytes.Clone(value), nil
}

// SetUint64 stores a number as the value of a key.
func (s *StableStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns the number that SetUint64 has stored, or 0 and ErrKeyNotFound.
func (s *StableStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the value of %q has %d bytes, expected 8", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
