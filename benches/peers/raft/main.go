// Compares the LogStore of examples/raft with raft-wal and raft-boltdb, and prints a table for docs/reference/benchmarks.md.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"klog/examples/raft/raftstore"
)

var (
	parent    = flag.String("dir", os.TempDir(), "Create the stores in this directory")
	rounds    = flag.Int("rounds", 21, "Measure this many rounds of each row")
	dataBytes = flag.Int("bytes", 256, "Give each entry this much data")
	only      = flag.String("rows", "", "Measure only the rows whose name contains this text")
)

type logStore interface {
	raft.LogStore
	io.Closer
}

// The contestants in the order of the columns, each with its defaults.
var openers = []func(dir string) (logStore, error){
	func(dir string) (logStore, error) { return raftstore.Open(dir, raftstore.DefaultSegmentBytes) },
	func(dir string) (logStore, error) { return wal.Open(dir) },
	func(dir string) (logStore, error) { return boltdb.NewBoltStore(filepath.Join(dir, "raft.db")) },
}

func main() {
	flag.Parse()
	if *rounds < 1 || *dataBytes < 0 || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	fmt.Println("| Work | klog | raft-wal | raft-boltdb | Target |\n|---|---|---|---|---|")
	for _, r := range rows {
		if strings.Contains(r.name, *only) {
			report(r, measure(r))
		}
	}
}

// measure returns the microseconds per call, by contestant and round.
func measure(r row) [][]float64 {
	var contestants []*contestant
	for _, open := range openers {
		dir, err := os.MkdirTemp(*parent, "raft-bench-")
		check(err)
		defer os.RemoveAll(dir)
		store, err := open(dir)
		check(err)
		defer func() { check(store.Close()) }()
		contestants = append(contestants, newContestant(store))
	}
	syscall.Sync()
	micros := make([][]float64, len(contestants))
	for round := range 1 + *rounds {
		for turn := range contestants {
			i := (round + turn) % len(contestants)
			runtime.GC()
			// The first round is a warm-up.
			if elapsed := r.run(contestants[i]); round > 0 {
				micros[i] = append(micros[i], elapsed.Seconds()*1e6)
			}
		}
	}
	for _, c := range contestants {
		c.verify()
	}
	return micros
}

func report(r row, micros [][]float64) {
	own, target := micros[0], ""
	if r.target > 0 {
		target = fmt.Sprint(r.target, " ")
	}
	fmt.Printf("| %s | %s |", r.name, formatMicros(median(own)))
	for _, peer := range micros[1:] {
		var ratios []float64
		for round := range peer {
			ratios = append(ratios, peer[round]/own[round])
		}
		ratio := fmt.Sprintf("%.2f", median(ratios))
		if median(ratios) < r.target {
			ratio = "**" + ratio + "**"
		}
		fmt.Printf(" %s (%s) |", formatMicros(median(peer)), ratio)
	}
	fmt.Printf(" %s|\n", target)
}

func formatMicros(micros float64) string {
	if micros < 10 {
		return fmt.Sprintf("%.1f", micros)
	}
	return fmt.Sprintf("%.0f", micros)
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
