// Outbox appends orders and delivers each to two consumer groups. After a crash a group resumes at its last commit.
//
// Usage: outbox DIR [COUNT]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func deliver(ctx context.Context, outbox *klog.Log, group string) {
	cursor, err := outbox.Resume(group, klog.ResetEarliest, nil)
	check(err)
	defer cursor.Close()
	for record, err := range cursor.OwnedRecords(ctx) {
		check(err)
		_, err = fmt.Printf("%s %d %s\n", group, record.Offset, record.Value)
		check(err)
		// Commit after the delivery: a crash in between repeats the record and does not lose it.
		check(outbox.CommitOffset(group, record.Offset+1, klog.PageCache))
	}
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: outbox DIR [COUNT]")
	}
	ctx, count := context.Background(), 3
	manager, err := klog.Open(ctx, os.Args[1:2], &klog.Options{CreateDirs: true})
	check(err)
	outbox, err := manager.Log("outbox", 0, &klog.LogOptions{Create: true})
	check(err)
	if len(os.Args) > 2 {
		count, err = strconv.Atoi(os.Args[2])
		check(err)
	}
	for range count {
		next, err := outbox.EndOffset()
		check(err)
		_, err = outbox.AppendOne(nil, fmt.Append(nil, "order-", next), time.Time{})
		check(err)
		deliver(ctx, outbox, "mail")
		deliver(ctx, outbox, "audit")
	}
	check(manager.Close())
}
