package main

import (
	"bytes"
	"encoding/binary"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/tidwall/wal"
	klog "klog/bindings/go"
)

// A writer numbers its records from 0.
type writer interface {
	// append writes count records as one batch, without a sync.
	append(value []byte, count int)
	// finishAppends does the work that the appends have put off.
	finishAppends()
}

type reader interface {
	// get returns a value that the caller may keep.
	get(index int) []byte
	// scan visits all values without copying them, and returns their number.
	scan() int
	// scanCopies is like scan, but copies each record, so that the caller could keep it.
	scanCopies() int
}

var (
	key           = []byte("key-0123456789")
	nextPartition int32
	// The last copy of a scan. Storing it keeps the compiler from removing the copy.
	keptValue []byte
)

type klogSide struct {
	log   *klog.Log
	batch []klog.Record
}

func newKlogSide() *klogSide {
	nextPartition++
	return &klogSide{log: must(manager.Log("t", nextPartition, &klog.LogOptions{Create: true}))}
}

func (s *klogSide) append(value []byte, count int) {
	if count == 1 {
		must(s.log.AppendOne(key, value, time.Time{}))
		return
	}
	s.batch = s.batch[:0]
	for range count {
		s.batch = append(s.batch, klog.Record{Key: key, Value: value})
	}
	must(s.log.Append(s.batch, nil))
}

func (s *klogSide) appendSynced(value []byte) {
	must(s.log.Append([]klog.Record{{Key: key, Value: value}}, &klog.AppendOptions{Durability: klog.Fsync}))
}

func (s *klogSide) finishAppends() {}

func (s *klogSide) get(index int) []byte {
	return must(s.log.Get(int64(index), klog.LogEnd)).Value
}

func (s *klogSide) scan() (seen int) {
	for record, err := range s.log.Records(ctx, klog.FromEarliest) {
		check(err)
		seen++
		sink += len(record.Value)
	}
	return seen
}

func (s *klogSide) scanCopies() (seen int) {
	for record, err := range s.log.OwnedRecords(ctx, klog.FromEarliest, nil) {
		check(err)
		seen++
		sink += len(record.Key) + len(record.Value)
	}
	return seen
}

func (s *klogSide) close() {
	check(s.log.Delete())
	s.log.Close()
}

// oneBatch is the floor of synced appends. The goroutines only queue their records, and one goroutine appends and syncs all
// that wait as a single batch.
type oneBatch struct {
	side    *klogSide
	waiting chan queuedRecord
}

type queuedRecord struct {
	record klog.Record
	synced *sync.WaitGroup
}

func newOneBatch() *oneBatch {
	s := &oneBatch{newKlogSide(), make(chan queuedRecord, 10000)}
	go func() {
		var group []queuedRecord
		var batch klog.Batch
		for first := range s.waiting {
			group = append(group[:0], first)
			for len(s.waiting) > 0 {
				group = append(group, <-s.waiting)
			}
			batch.Reset()
			for i := range group {
				batch.Add(&group[i].record)
			}
			must(s.side.log.AppendBatch(&batch, &klog.AppendOptions{Durability: klog.Fsync}))
			for _, member := range group {
				member.synced.Done()
			}
		}
	}()
	return s
}

func (s *oneBatch) appendSynced(value []byte) {
	var synced sync.WaitGroup
	synced.Add(1)
	s.waiting <- queuedRecord{klog.Record{Key: key, Value: value}, &synced}
	synced.Wait()
}

func (s *oneBatch) close() {
	close(s.waiting)
	s.side.close()
}

// pebbleSide stores each value under its index.
type pebbleSide struct {
	path string
	db   *pebble.DB
	end  atomic.Uint64
}

func newPebbleSide() *pebbleSide {
	path := must(os.MkdirTemp(dir, "pebble"))
	// Its memtables would take all of the default cache.
	cache := pebble.NewCache(64 << 20)
	defer cache.Unref()
	options := &pebble.Options{Cache: cache, Levels: []pebble.LevelOptions{{Compression: pebble.NoCompression}}}
	return &pebbleSide{path: path, db: must(pebble.Open(path, options))}
}

func (s *pebbleSide) commit(value []byte, count uint64, options *pebble.WriteOptions) {
	var buffer [8]byte
	batch := s.db.NewBatch()
	end := s.end.Add(count)
	for index := end - count; index < end; index++ {
		check(batch.Set(binary.BigEndian.AppendUint64(buffer[:0], index), value, nil))
	}
	check(batch.Commit(options))
	check(batch.Close())
}

func (s *pebbleSide) append(value []byte, count int) { s.commit(value, uint64(count), pebble.NoSync) }

func (s *pebbleSide) appendSynced(value []byte) { s.commit(value, 1, pebble.Sync) }

func (s *pebbleSide) finishAppends() { check(s.db.Flush()) }

func (s *pebbleSide) get(index int) []byte {
	value, closer, err := s.db.Get(binary.BigEndian.AppendUint64(nil, uint64(index)))
	check(err)
	defer closer.Close()
	return bytes.Clone(value)
}

func (s *pebbleSide) scan() (seen int) {
	all := must(s.db.NewIter(nil))
	defer all.Close()
	for all.First(); all.Valid(); all.Next() {
		seen++
		sink += len(all.Value())
	}
	return seen
}

// Pebble's keys only number its records, so they are not copied.
func (s *pebbleSide) scanCopies() (seen int) {
	all := must(s.db.NewIter(nil))
	defer all.Close()
	for all.First(); all.Valid(); all.Next() {
		seen++
		keptValue = bytes.Clone(all.Value())
		sink += len(keptValue)
	}
	return seen
}

func (s *pebbleSide) close() {
	check(s.db.Close())
	check(os.RemoveAll(s.path))
}

// tidwallSide only appends. benches/peers compares its reads.
type tidwallSide struct {
	path  string
	log   *wal.Log
	batch wal.Batch
	last  uint64
}

func newTidwallSide() *tidwallSide {
	path := must(os.MkdirTemp(dir, "tidwall"))
	return &tidwallSide{path: path, log: must(wal.Open(path, &wal.Options{NoSync: true}))}
}

func (s *tidwallSide) append(value []byte, count int) {
	for range count {
		s.last++
		s.batch.Write(s.last, value)
	}
	check(s.log.WriteBatch(&s.batch))
}

func (s *tidwallSide) finishAppends() {}

func (s *tidwallSide) close() {
	check(s.log.Close())
	check(os.RemoveAll(s.path))
}
