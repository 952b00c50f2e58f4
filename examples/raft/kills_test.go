package main

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The seed (KLOG_SEED) draws the faults and the commands. Elections and the instant of a kill also depend on the scheduler.
func TestAcknowledgedCommandsSurviveKills(t *testing.T) {
	seed, kills := setting(t, "KLOG_SEED", 1), setting(t, "KLOG_RAFT_KILLS", 1)
	t.Logf("KLOG_SEED=%d", seed)
	p := newProcesses(t, uint64(seed))
	p.start(nodeIDs...)
	p.verify()

	faults := []func(){p.killLeader, p.killAll, p.killDuringSnapshot, p.strandLeader, p.outrunFollower}
	for p.kills < kills {
		for _, i := range p.random.Perm(len(faults)) {
			faults[i]()
			p.verify()
		}
		p.sendAll("snapshot")
	}
	// A fault can miss its aim, for example if the leader has just changed.
	p.repeatUntil(truncatedSuffix, p.strandLeader)
	p.repeatUntil(splitAppend, p.strandLeader)
	p.repeatUntil(installed, p.outrunFollower)
	p.repeatUntil(deletedPrefix, p.outrunFollower)
	if p.events[elected] < 3 {
		t.Errorf("%d elections, expected at least 3", p.events[elected])
	}
	// The last check relies on the files alone.
	p.killAll()
	p.verify()
	t.Logf("%d kills; events: %v", p.kills, p.events)
}

func (p *processes) repeatUntil(event string, fault func()) {
	for attempts := 0; p.events[event] == 0; attempts++ {
		if attempts == 30 {
			p.t.Fatalf("no %s in %d attempts", event, attempts)
		}
		fault()
		p.verify()
	}
}

func (p *processes) killLeader() {
	leader := p.leader
	p.kill(leader)
	p.awaitCommands(20)
	p.start(leader)
}

func (p *processes) killAll() {
	p.kill(nodeIDs...)
	p.start(nodeIDs...)
}

// killDuringSnapshot aims one kill at a snapshot and its deletion of entries, and another at the recovery.
func (p *processes) killDuringSnapshot() {
	id := nodeIDs[p.random.IntN(len(nodeIDs))]
	p.send(id, "snapshot")
	for range 2 {
		p.pause(40 * time.Millisecond)
		p.kill(id)
		p.start(id)
	}
}

// strandLeader leaves the leader with entries that no other node has, and lets the others commit different ones.
func (p *processes) strandLeader() {
	leader, followers := p.leader, p.followers()
	p.kill(followers...)
	p.runFor(100 * time.Millisecond)
	p.kill(leader)
	p.start(followers...)
	p.awaitCommands(20)
	p.start(leader)
}

// outrunFollower deletes the entries that a follower lacks, so that it needs the leader's snapshot.
func (p *processes) outrunFollower() {
	follower := p.followers()[p.random.IntN(2)]
	p.kill(follower)
	p.awaitCommands(400)
	p.call(p.leader, "snapshot", triedSnapshot)
	p.start(follower)
}

func (p *processes) followers() []raft.ServerID {
	return slices.DeleteFunc(slices.Clone(nodeIDs), func(id raft.ServerID) bool { return id == p.leader })
}

func (p *processes) awaitCommands(count int) {
	target := len(p.acknowledged) + count
	p.await("acknowledgements", func() bool { return len(p.acknowledged) >= target })
}

// verify checks that every node has every acknowledged command at its position, and that the ledgers are equal up to there.
func (p *processes) verify() {
	p.awaitCommands(20)
	// On a slow machine, a node would not catch up with a busy leader.
	p.sendAll("idle")
	length := p.length
	var previous []string
	for _, id := range nodeIDs {
		ledger := p.awaitLedger(id, length)
		for position, command := range ledger {
			if expected, found := p.acknowledged[position]; found && command != expected {
				p.t.Fatalf("%s has %s at position %d, expected %s", id, command, position, expected)
			}
		}
		if previous != nil && !slices.Equal(ledger, previous) {
			p.t.Fatalf("the ledger of %s differs from that of the previous node", id)
		}
		previous = ledger
	}
	p.sendAll("busy")
	p.awaitCommands(1 + p.random.IntN(50))
}

// awaitLedger returns the first commands of a node, once it has that many.
func (p *processes) awaitLedger(id raft.ServerID, length int) []string {
	polls := 0
	p.await(string(id)+" to catch up", func() bool {
		p.runFor(100 * time.Millisecond)
		// Raft remembers its last index when it installs a snapshot. If that index is beyond the snapshot, the follower
		// rejects all entries until the leader has a later snapshot.
		if polls++; polls%100 == 0 {
			p.sendAll("busy")
			p.awaitCommands(200)
			p.sendAll("idle")
			p.call(p.leader, "snapshot", triedSnapshot)
		}
		p.call(id, "list", listed)
		return len(p.ledger) >= length
	})
	return p.ledger[:length]
}

func setting(t *testing.T, name string, fallback int) int {
	if os.Getenv(name) == "" {
		return fallback
	}
	value, err := strconv.Atoi(os.Getenv(name))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return value
}
