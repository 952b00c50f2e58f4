// Compaction compacts a log of price updates to the latest record of each key, after a dry run. It changes only its own
// topic, sample-prices.
//
// Usage: compaction DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) != 2 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: compaction DIR\nAppends 5001 records to sample-prices-0 in DIR, then compacts it.")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "compaction:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string) (err error) {
	// Background work is declined, because it could compact the log before the calls below do.
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true, NoBackground: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()
	config := klog.Config{"cleanup.policy": "compact"}
	log, err := manager.Log("sample-prices", 0, &klog.LogOptions{Create: true, Config: config})
	if err != nil {
		return err
	}

	for n := range 5000 {
		key, price := fmt.Sprint("article-", n%50), fmt.Sprint(100+n/50)
		if _, err := log.AppendOne([]byte(key), []byte(price), time.Now()); err != nil {
			return err
		}
	}
	// A nil value is a tombstone. It deletes its key, and is itself removed after delete.retention.ms.
	if _, err := log.AppendOne([]byte("article-7"), nil, time.Now()); err != nil {
		return err
	}
	if err := describe(ctx, log, "before"); err != nil {
		return err
	}

	// The active segment is never compacted, so roll it first.
	result, err := log.Clean(ctx, &klog.CleanOptions{Roll: true, DryRun: true})
	if err != nil {
		return err
	}
	fmt.Printf("dry run: would remove %d records\n", result.RecordsRead-result.RecordsKept)

	// For a long pass, CleanOptions.Progress reports the progress, and cancelling ctx stops it.
	result, err = log.Clean(ctx, &klog.CleanOptions{Roll: true})
	if err != nil {
		return err
	}
	fmt.Printf("read %d records: %d kept, %d superseded\n", result.RecordsRead, result.RecordsKept, result.DroppedSuperseded)
	return describe(ctx, log, "after")
}

// describe reads the log as a table of prices, which compaction must not change.
func describe(ctx context.Context, log *klog.Log, when string) error {
	records, prices := 0, map[string]string{}
	for record, err := range log.Records(ctx, klog.FromEarliest) {
		if err != nil {
			return err
		}
		records++
		if record.Value == nil {
			delete(prices, string(record.Key))
		} else {
			prices[string(record.Key)] = string(record.Value)
		}
	}
	info, err := log.Info()
	if err != nil {
		return err
	}
	fmt.Printf("sample-prices-0 %s: %d records, %d bytes, %d articles, article-8 costs %s\n",
		when, records, info.Bytes, len(prices), prices["article-8"])
	return nil
}
