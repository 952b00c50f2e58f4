// Runs the idiomatic calls of klog, interleaved with those of its peers and floors. Prints "ROW|KLOG|OTHER" for each round. A cost
// is the CPU time of the process in nanoseconds per record, unless the row names another.
//
// Usage: calls-go DIR RECORDS, or calls-go DIR topic PARTITIONS
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	klog "klog/bindings/go"
)

const (
	rounds = 7
	// Multiples of this number are spread evenly over any range.
	scatter = 2654435761
)

var (
	ctx     = context.Background()
	dir     string
	manager *klog.Manager
	// The bytes of all values that were read. Using it keeps the compiler from removing a read.
	sink int
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func cpuNanoseconds() int64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Utime.Nano() + usage.Stime.Nano()
}

// cpuTime returns the nanoseconds that the work takes, divided by count.
func cpuTime(count int, work func()) float64 {
	began := cpuNanoseconds()
	work()
	return float64(cpuNanoseconds()-began) / float64(count)
}

func printRow(row, other string, klogCost, otherCost float64) {
	fmt.Printf("Go %s / %s|%.1f|%.1f\n", row, other, klogCost, otherCost)
}

// compareCalls writes logs of this many records, and reads them.
func compareCalls(records, perBatch, valueBytes, gets int) {
	kind := fmt.Sprintf("%d B in batches of %d", valueBytes, perBatch)
	value := make([]byte, valueBytes)
	must(rand.Read(value))
	ours, pebble, tidwall := newKlogSide(), newPebbleSide(), newTidwallSide()
	defer ours.close()
	defer pebble.close()
	defer tidwall.close()

	timeAppends := func(side writer) float64 {
		return cpuTime(records, func() {
			for range records / perBatch {
				side.append(value, perBatch)
			}
			side.finishAppends()
		})
	}
	appends := timeAppends(ours)
	printRow("append, "+kind, "Pebble", appends, timeAppends(pebble))
	printRow("append, "+kind, "tidwall", appends, timeAppends(tidwall))

	compareReads := func(row string, count int, work func(reader)) float64 {
		cost := cpuTime(count, func() { work(ours) })
		printRow(row+", "+kind, "Pebble", cost, cpuTime(count, func() { work(pebble) }))
		return cost
	}
	expectAll := func(seen int) {
		if seen != records {
			panic("records are missing")
		}
	}
	scan := compareReads("scan", records, func(side reader) { expectAll(side.scan()) })
	printRow("scan, "+kind, "decoding in Go", scan, cpuTime(records, func() { expectAll(bareScan(ours.log)) }))
	compareReads("OwnedRecords", records, func(side reader) { expectAll(side.scanCopies()) })
	getAtRandom := func(side reader) {
		for n := range gets {
			sink += len(side.get(n * scatter % records))
		}
	}
	// Otherwise the first side alone would pay for the page faults of a heap that grows for the results.
	getAtRandom(pebble)
	randomGets := compareReads("random Get", gets, getAtRandom)
	compareReads("next Get", gets, func(side reader) {
		for n := range gets {
			sink += len(side.get(n % records))
		}
	})

	cursor := must(ours.log.Cursor(0, &klog.ReadOptions{MaxRecords: 1}))
	defer cursor.Close()
	printRow("random Get, "+kind, "a kept cursor", randomGets, cpuTime(gets, func() {
		for n := range gets {
			check(cursor.SeekTo(int64(n * scatter % records)))
			sink += len(must(cursor.Next(ctx)).Clone().Value)
		}
	}))
}

// timeSyncedAppends returns the CPU time and the wall time per record.
func timeSyncedAppends(goroutines int, appendSynced func(value []byte)) (cpu, wall float64) {
	const records = 10000
	began := time.Now()
	cpu = cpuTime(records, func() {
		var all sync.WaitGroup
		for range goroutines {
			all.Add(1)
			go func() {
				defer all.Done()
				for range records / goroutines {
					appendSynced(make([]byte, 100))
				}
			}()
		}
		all.Wait()
	})
	return cpu, float64(time.Since(began)) / records
}

func compareSyncedAppends(goroutines int) {
	ours, pebble, floor := newKlogSide(), newPebbleSide(), newOneBatch()
	defer ours.close()
	defer pebble.close()
	defer floor.close()

	row := fmt.Sprintf("synced appends, %d goroutines", goroutines)
	cpu, wall := timeSyncedAppends(goroutines, ours.appendSynced)
	compareWith := func(other string, appendSynced func(value []byte)) {
		otherCPU, otherWall := timeSyncedAppends(goroutines, appendSynced)
		printRow(row, other, cpu, otherCPU)
		printRow(row+", wall ns", other, wall, otherWall)
	}
	compareWith("Pebble", pebble.appendSynced)
	compareWith("one batch for all", floor.appendSynced)
}

func main() {
	if len(os.Args) == 4 && os.Args[2] == "topic" {
		dir = os.Args[1]
		compareTopicCursors(must(strconv.Atoi(os.Args[3])))
		return
	}
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: calls-go DIR RECORDS, or calls-go DIR topic PARTITIONS")
		os.Exit(2)
	}
	dir = os.Args[1]
	records := must(strconv.Atoi(os.Args[2]))
	// As in the C program, and as in the other engines, nothing is synced in the background.
	options := &klog.Options{CreateDirs: true, Config: klog.Config{"klog.defaults": "kafka", "log.segment.delete.delay.ms": "0"}}
	manager = must(klog.Open(ctx, []string{filepath.Join(dir, "klog")}, options))
	for range rounds {
		compareCalls(records, 1, 100, 20000)
		compareCalls(records, 100, 100, 20000)
		compareCalls(records, 100, 600, 20000)
		compareCalls(20, 1, 1000000, 40)
		for _, goroutines := range []int{10, 100, 1000} {
			compareSyncedAppends(goroutines)
		}
	}
	if sink == 0 {
		panic("the reads returned no value")
	}
	check(manager.Close())
}
