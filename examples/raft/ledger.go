package main

import (
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// ledger is the replicated state machine: a list of commands that only grows.
type ledger struct {
	mutex    sync.Mutex
	commands []string
}

// Apply adds a command, and returns its position in the list.
func (l *ledger) Apply(entry *raft.Log) any {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.commands = append(l.commands, string(entry.Data))
	return len(l.commands) - 1
}

// list returns the commands so far. The caller must not change them.
func (l *ledger) list() []string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.commands
}

func (l *ledger) Snapshot() (raft.FSMSnapshot, error) { return ledgerSnapshot(l.list()), nil }

func (l *ledger) Restore(snapshot io.ReadCloser) error {
	var commands []string
	if err := json.NewDecoder(snapshot).Decode(&commands); err != nil {
		return err
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.commands = commands
	return nil
}

type ledgerSnapshot []string

func (s ledgerSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s ledgerSnapshot) Release() {}
