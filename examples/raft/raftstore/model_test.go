package raftstore

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// model makes each change in a store, and in a slice and a map.
type model struct {
	*fixture
	random  *rand.Rand
	entries []*raft.Log
	values  map[string][]byte
}

var modelKeys = []string{"CurrentTerm", "LastVoteCand", "", "\xff\x00"}

func TestTheStoresMatchAModel(t *testing.T) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("KLOG_SEED"), "1"), 10, 64)
	check(t, err)
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("KLOG_RAFT_SEEDS"), "5"), 10, 64)
	check(t, err)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("KLOG_SEED=", seed), func(t *testing.T) {
			m := &model{fixture: newFixture(t, MinSegmentBytes), random: rand.New(rand.NewPCG(seed, 0)), values: map[string][]byte{}}
			steps := []func(){
				m.append, m.append, m.append, m.append, m.append, m.append, m.appendAfterGap, m.set, m.set,
				m.deletePrefix, m.deletePrefix, m.deleteSuffix, m.deleteSuffix, m.deleteAll, m.reopen, m.crash, m.crash,
			}
			for range 10 {
				for _, i := range m.random.Perm(len(steps)) {
					steps[i]()
					m.compare()
				}
			}
		})
	}
}

func (m *model) bounds() (first, last uint64) {
	if len(m.entries) == 0 {
		return 0, 0
	}
	return m.entries[0].Index, m.entries[len(m.entries)-1].Index
}

func (m *model) append() {
	_, last := m.bounds()
	if last == 0 {
		last = m.distance() // An empty log may continue at a lower index, too.
	}
	m.appendAt(last + 1)
}

func (m *model) appendAfterGap() {
	_, last := m.bounds()
	m.entries = nil
	m.appendAt(last + 2 + m.distance())
}

func (m *model) distance() uint64 {
	return m.random.Uint64N([]uint64{1, 50, 1 << 40}[m.random.IntN(3)])
}

func (m *model) appendAt(index uint64) {
	var entries []*raft.Log
	for i := range 1 + m.random.Uint64N(20) {
		entry := &raft.Log{
			Index: index + i, Term: m.random.Uint64(), Type: raft.LogType(m.random.IntN(6)), Data: m.bytes(), Extensions: m.bytes(),
		}
		if m.random.IntN(4) > 0 {
			entry.AppendedAt = time.Unix(0, m.random.Int64()).UTC()
		}
		entries = append(entries, entry)
	}
	check(m.t, m.StoreLogs(entries))
	m.entries = append(m.entries, entries...)
}

func (m *model) bytes() []byte {
	size := m.random.IntN([]int{1, 100, 5000, 200_000}[m.random.IntN(4)])
	if size == 0 {
		return nil
	}
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(size), byte(m.random.Uint32())}).Read(data)
	return data
}

func (m *model) deletePrefix() {
	first, last := m.bounds()
	m.delete(first, first+m.random.Uint64N(last-first+1))
}

func (m *model) deleteSuffix() {
	first, last := m.bounds()
	m.delete(first+m.random.Uint64N(last-first+2), last)
}

func (m *model) deleteAll() { m.delete(0, math.MaxUint64) }

func (m *model) delete(from, to uint64) {
	check(m.t, m.DeleteRange(from, to))
	m.entries = slices.DeleteFunc(m.entries, func(entry *raft.Log) bool { return from <= entry.Index && entry.Index <= to })
}

func (m *model) set() {
	key, value := modelKeys[m.random.IntN(len(modelKeys))], m.bytes()
	check(m.t, m.Set([]byte(key), value))
	m.values[key] = value
}

func (m *model) compare() {
	m.expectRange(m.bounds())
	var found raft.Log
	for _, entry := range m.entries {
		check(m.t, m.GetLog(entry.Index, &found))
		if !reflect.DeepEqual(&found, entry) {
			m.t.Fatalf("entry %d differs from the one that was stored", entry.Index)
		}
	}
	for _, key := range modelKeys {
		expected, isSet := m.values[key]
		if value, err := m.Get([]byte(key)); !bytes.Equal(value, expected) || isSet != (err == nil) {
			m.t.Fatalf("key %q has %d bytes and the error %v, expected %d bytes", key, len(value), err, len(expected))
		}
	}
}
