// Runs three raft nodes on loopback, each with its entries and votes in klog. It commits commands, stops the leader, commits
// more, and lets the old leader catch up from a snapshot.
//
// Usage: raft DIR
package main

import (
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"klog/examples/raft/raftstore"
)

const commandsPerStep = 1000

type node struct {
	id     raft.ServerID
	store  *raftstore.Store
	ledger *ledger
	raft   *raft.Raft
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: raft DIR")
		os.Exit(2)
	}
	run(clusterDir(os.Args[1]))
}

func run(dir clusterDir) {
	var nodes []*node
	for _, id := range nodeIDs {
		check(dir.removeAddress(id))
		nodes = append(nodes, &node{id: id})
	}
	for _, n := range nodes {
		n.start(dir)
	}
	oldLeader := commit(nodes)
	oldLeader.stop(dir)
	fmt.Println(oldLeader.id, "stopped")

	leader := commit(nodes)
	check(leader.raft.Snapshot().Error())
	fmt.Println(leader.id, "took a snapshot, and keeps", leader.entries())

	oldLeader.start(dir)
	leader = commit(nodes)
	for _, n := range nodes {
		await("equal ledgers", func() bool { return slices.Equal(n.ledger.list(), leader.ledger.list()) })
		fmt.Printf("%s has the leader's %d commands, and keeps %s\n", n.id, len(n.ledger.list()), n.entries())
	}
	for _, n := range nodes {
		n.stop(dir)
	}
}

// commit applies commands until enough are acknowledged, and returns the leader.
func commit(nodes []*node) (leader *node) {
	for missing := commandsPerStep; missing > 0; {
		leader = awaitLeader(nodes)
		began, committed := time.Now(), 0
		var futures []raft.ApplyFuture
		for i := range missing {
			futures = append(futures, leader.raft.Apply(fmt.Appendf(nil, "order-%d", i), 0))
		}
		for _, future := range futures {
			switch err := future.Error(); err {
			case nil:
				committed++
			case raft.ErrNotLeader, raft.ErrLeadershipLost: // The next leader continues.
			default:
				log.Fatal(err)
			}
		}
		fmt.Printf("%s leads term %d, and committed %d commands in %d ms\n",
			leader.id, leader.raft.CurrentTerm(), committed, time.Since(began).Milliseconds())
		missing -= committed
	}
	return leader
}

func (n *node) start(dir clusterDir) {
	var err error
	n.store, err = raftstore.Open(dir.path(n.id, "log"), raftstore.DefaultSegmentBytes)
	check(err)
	found := n.entries()
	n.ledger = new(ledger)
	n.raft, err = dir.startRaft(newConfig(n.id), n.ledger, n.store, n.store)
	check(err)
	address, err := dir.ServerAddr(n.id)
	check(err)
	fmt.Println(n.id, "started on", address, "with", found)
}

func (n *node) stop(dir clusterDir) {
	check(dir.removeAddress(n.id))
	check(n.raft.Shutdown().Error())
	check(n.store.Close())
}

func (n *node) entries() string {
	first, err := n.store.FirstIndex()
	check(err)
	last, err := n.store.LastIndex()
	check(err)
	if last == 0 {
		return "no entries"
	}
	return fmt.Sprintf("entries %d to %d", first, last)
}

func awaitLeader(nodes []*node) *node {
	var at int
	await("a leader", func() bool {
		at = slices.IndexFunc(nodes, func(n *node) bool { return n.raft.State() == raft.Leader })
		return at >= 0
	})
	return nodes[at]
}

func await(what string, isDone func() bool) {
	for deadline := time.Now().Add(3 * time.Minute); !isDone(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatal("timed out waiting for ", what)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
