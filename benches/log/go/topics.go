package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	klog "klog/bindings/go"
)

// compareTopicCursors reads the topic that ../topics.c has written.
func compareTopicCursors(partitions int) {
	manager = must(klog.Open(ctx, []string{dir}, &klog.Options{ReadOnly: true}))
	records := readInTurn(partitions)
	cost := func(read func() int) float64 {
		return cpuTime(records, func() {
			if read() != records {
				panic("records are missing")
			}
		})
	}
	for range rounds {
		inTurn := cost(func() int { return readInTurn(partitions) })
		fair := cost(func() int { return readTopic(false) })
		merged := cost(func() int { return readTopic(true) })
		printRow(fmt.Sprintf("topic of %d partitions", partitions), "in turn", fair, inTurn)
		printRow(fmt.Sprintf("merge of %d partitions", partitions), "in turn", merged, inTurn)
	}

	const idle = 3 * time.Second
	cursor := must(manager.TopicCursor("t", &klog.TopicCursorOptions{Follow: true, Latest: true}))
	wait := func() {
		limited, cancel := context.WithTimeout(ctx, idle)
		defer cancel()
		if _, err := cursor.Next(limited); !errors.Is(err, context.DeadlineExceeded) {
			panic(err)
		}
	}
	wait()
	for range 3 {
		fmt.Printf("Go following %d idle partitions, %% of a core / 1%%|%.3f|1\n", partitions, cpuTime(int(idle/100), wait))
	}
	check(manager.Close())
}

func readInTurn(partitions int) (seen int) {
	for partition := range int32(partitions) {
		side := klogSide{log: must(manager.Log("t", partition, nil))}
		seen += side.scan()
		check(side.log.Close())
	}
	return seen
}

func readTopic(merge bool) (seen int) {
	cursor := must(manager.TopicCursor("t", &klog.TopicCursorOptions{Merge: merge}))
	defer cursor.Close()
	for {
		records, err := cursor.Next(ctx)
		if err == io.EOF {
			return seen
		}
		check(err)
		for i := range records {
			sink += len(records[i].Value)
		}
		seen += len(records)
	}
}
