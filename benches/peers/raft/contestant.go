package main

import (
	"bytes"
	"log"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

const initialEntries = 50_000

// contestant calls a store as raft does, and checks the results.
type contestant struct {
	store             raft.LogStore
	random            *rand.Rand
	noise             []byte // The data of each entry is a slice of this.
	entries           []*raft.Log
	first, last, term uint64
}

func newContestant(store raft.LogStore) *contestant {
	source := rand.NewChaCha8([32]byte{})
	c := &contestant{store: store, random: rand.New(source), noise: make([]byte, 1024+*dataBytes), first: 1, term: 1}
	source.Read(c.noise)
	for c.last < initialEntries {
		c.append(500)
	}
	return c
}

func (c *contestant) dataOf(index uint64) []byte { return c.noise[index%1024:][:*dataBytes] }

func (c *contestant) append(count int) {
	for len(c.entries) < count {
		c.entries = append(c.entries, new(raft.Log))
	}
	now := time.Now()
	for _, entry := range c.entries[:count] {
		c.last++
		*entry = raft.Log{Index: c.last, Term: c.term, Data: c.dataOf(c.last), AppendedAt: now}
	}
	check(c.store.StoreLogs(c.entries[:count]))
}

func (c *contestant) read(index uint64) {
	var entry raft.Log
	check(c.store.GetLog(index, &entry))
	if entry.Index != index || !bytes.Equal(entry.Data, c.dataOf(index)) {
		log.Fatalf("%T returned a wrong entry for index %d", c.store, index)
	}
}

func (c *contestant) deletePrefix(count uint64) {
	check(c.store.DeleteRange(c.first, c.first+count-1))
	c.first += count
}

func (c *contestant) truncate(count uint64) {
	check(c.store.DeleteRange(c.last-count+1, c.last))
	c.last -= count
	c.term++
}

// verify checks the store's range, and its last entries.
func (c *contestant) verify() {
	first, err := c.store.FirstIndex()
	check(err)
	last, err := c.store.LastIndex()
	check(err)
	if first != c.first || last != c.last {
		log.Fatalf("%T has entries %d to %d, expected %d to %d", c.store, first, last, c.first, c.last)
	}
	for back := range uint64(5000) {
		c.read(last - back)
	}
}
