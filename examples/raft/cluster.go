package main

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

var nodeIDs = []raft.ServerID{"node1", "node2", "node3"}

// clusterDir is a directory with a subdirectory for each node.
type clusterDir string

func (d clusterDir) path(id raft.ServerID, name string) string {
	return filepath.Join(string(d), string(id), name)
}

// ServerAddr returns the address of a node. A node takes a free port at each start, and writes it to a file.
func (d clusterDir) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	address, err := os.ReadFile(d.path(id, "address"))
	return raft.ServerAddress(address), err
}

// removeAddress keeps the other nodes from dialling a port that a node no longer has.
func (d clusterDir) removeAddress(id raft.ServerID) error { return os.RemoveAll(d.path(id, "address")) }

// newConfig returns settings with which elections and deletions happen in a short run.
func newConfig(id raft.ServerID) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = id
	config.Logger = hclog.NewNullLogger()
	config.HeartbeatTimeout = 500 * time.Millisecond
	config.ElectionTimeout = 500 * time.Millisecond
	config.TrailingLogs = 100
	config.BatchApplyCh = true
	return config
}

// startRaft starts a node on loopback. At its first start, it stores the members of the cluster.
func (d clusterDir) startRaft(config *raft.Config, machine raft.FSM, logs raft.LogStore, stable raft.StableStore) (*raft.Raft, error) {
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(d.path(config.LocalID, ""), 2, config.Logger)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
		ServerAddressProvider: d, Logger: config.Logger, MaxPool: 3, Timeout: 10 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(d.path(config.LocalID, "address"), []byte(transport.LocalAddr()), 0o644); err != nil {
		return nil, errors.Join(err, transport.Close())
	}
	var members raft.Configuration
	for _, id := range nodeIDs {
		members.Servers = append(members.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
	}
	err = raft.BootstrapCluster(config, logs, stable, snapshots, transport, members)
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return nil, errors.Join(err, transport.Close())
	}
	return raft.NewRaft(config, machine, logs, stable, snapshots, transport)
}
