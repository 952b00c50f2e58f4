package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"klog/examples/raft/raftstore"
)

// The events that a child process prints, each as the first word of a line.
const (
	acknowledged    = "acknowledged" // Followed by the position and the command.
	listed          = "listed"       // Followed by the ledger.
	elected         = "elected"
	triedSnapshot   = "tried-snapshot"
	installed       = "installed-snapshot"
	deletedPrefix   = "deleted-prefix"
	truncatedSuffix = "truncated-suffix"
	splitAppend     = "split-append" // A truncation has kept only some entries of one StoreLogs.
)

// runChild runs one node until its input ends. The input is a seed, and then one request per line.
func runChild(dir clusterDir, id raft.ServerID) {
	var seed uint64
	_, err := fmt.Scanln(&seed)
	check(err)
	store, err := raftstore.Open(dir.path(id, "log"), raftstore.MinSegmentBytes)
	check(err)
	logs := watchedLogs{store.LogStore}
	logs.readAll()

	config := newConfig(id)
	config.Logger = hclog.New(&hclog.LoggerOptions{Name: string(id)})
	// A leader stores one entry more at a time than it sends, so followers often have only part of its append.
	config.MaxAppendEntries = 4
	machine := new(watchedLedger)
	node, err := dir.startRaft(config, machine, logs, store)
	check(err)
	machine.isRunning.Store(true)
	var isIdle atomic.Bool
	go submitCommands(node, seed, &isIdle)
	go func() {
		for isLeader := range node.LeaderCh() {
			if isLeader {
				fmt.Println(elected)
			}
		}
	}()
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		switch requests.Text() {
		case "idle", "busy":
			isIdle.Store(requests.Text() == "idle")
		case "snapshot":
			fmt.Println(triedSnapshot, node.Snapshot().Error())
		case "list":
			fmt.Println(listed, strings.Join(machine.list(), " "))
		}
	}
}

// submitCommands sends bursts of unique commands while the node leads. It does not wait for each result, so a leader
// without followers collects uncommitted entries.
func submitCommands(node *raft.Raft, seed uint64, isIdle *atomic.Bool) {
	random := rand.New(rand.NewPCG(seed, 0))
	pending := make(chan struct{}, 64) // Below TrailingLogs, so that a snapshot keeps the last committed entry.
	for range time.Tick(20 * time.Millisecond) {
		for burst := random.IntN(30); burst > 0 && !isIdle.Load() && node.State() == raft.Leader; burst-- {
			pending <- struct{}{}
			command := fmt.Sprintf("%x", random.Uint64())
			padding := make([]byte, random.IntN(4000)) // Makes segments roll.
			future := node.ApplyLog(raft.Log{Data: []byte(command), Extensions: padding}, 0)
			go func() {
				if future.Error() == nil {
					fmt.Println(acknowledged, future.Response(), command)
				}
				<-pending
			}()
		}
	}
}

// watchedLedger reports the snapshots that come from a leader.
type watchedLedger struct {
	ledger
	isRunning atomic.Bool
}

func (w *watchedLedger) Restore(snapshot io.ReadCloser) error {
	if w.isRunning.Load() {
		fmt.Println(installed)
	}
	return w.ledger.Restore(snapshot)
}

// watchedLogs reports deletions, and exits at any error. Raft would hide many errors by retrying, or by sending a snapshot.
type watchedLogs struct{ *raftstore.LogStore }

func (w watchedLogs) StoreLogs(entries []*raft.Log) error {
	check(w.LogStore.StoreLogs(entries))
	return nil
}

func (w watchedLogs) GetLog(index uint64, entry *raft.Log) error {
	err := w.LogStore.GetLog(index, entry)
	if err != nil && err != raft.ErrLogNotFound {
		log.Fatal(err)
	}
	return err
}

func (w watchedLogs) DeleteRange(from, to uint64) error {
	var kept, removed raft.Log
	isSuffix := w.GetLog(from-1, &kept) == nil && w.GetLog(from, &removed) == nil
	last, _ := w.LastIndex()
	check(w.LogStore.DeleteRange(from, to))
	w.readAll()
	switch {
	case isSuffix:
		fmt.Println(truncatedSuffix)
		// A leader gives all entries of one append the same time.
		if kept.AppendedAt.Equal(removed.AppendedAt) {
			fmt.Println(splitAppend)
		}
	case to < last:
		fmt.Println(deletedPrefix)
	}
	return nil
}

// readAll exits if an entry in the store's range is unreadable.
func (w watchedLogs) readAll() {
	first, _ := w.FirstIndex()
	last, _ := w.LastIndex()
	for index := first; index <= last; index++ {
		_ = w.GetLog(index, new(raft.Log))
	}
}
