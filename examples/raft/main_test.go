package main

import (
	"os"
	"testing"

	"github.com/hashicorp/raft"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "node" {
		runChild(clusterDir(os.Args[2]), raft.ServerID(os.Args[3]))
		return
	}
	m.Run()
}

func TestTheSampleRunsTwiceOnOneDirectory(t *testing.T) {
	dir := clusterDir(t.TempDir())
	run(dir)
	run(dir)
}
