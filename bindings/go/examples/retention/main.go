// Retention deletes the segments of a log that are older than retention.ms, after a dry run. It changes only its own
// topic, sample-readings.
//
// Usage: retention DIR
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
		fmt.Fprintln(os.Stderr, "Usage: retention DIR\nAppends 300 records to sample-readings-0 in DIR, then deletes its oldest segments.")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "retention:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string) (err error) {
	// Background work is declined, because it could delete the segments before the calls below do.
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true, NoBackground: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()

	// The config replaces the topic's stored overrides. It states no limit, so every record is kept for now.
	config := klog.Config{"cleanup.policy": "delete"}
	log, err := manager.Log("sample-readings", 0, &klog.LogOptions{Create: true, Config: config})
	if err != nil {
		return err
	}

	// Retention stops at the first unexpired segment, so discard the records of earlier runs.
	end, err := log.EndOffset()
	if err != nil {
		return err
	}
	if _, err := log.DeleteRecords(end); err != nil {
		return err
	}

	// Write three segments that are 4, 2 and 0 hours old. A log normally rolls by itself, as its limits require.
	for _, age := range []time.Duration{4 * time.Hour, 2 * time.Hour, 0} {
		for range 100 {
			if _, err := log.AppendOne([]byte("sensor"), []byte("21.5"), time.Now().Add(-age)); err != nil {
				return err
			}
		}
		if _, err := log.Roll(); err != nil {
			return err
		}
	}
	if err := describe(log, "before"); err != nil {
		return err
	}

	// Keep records for an hour; retention.bytes would limit the size.
	if err := log.AlterConfig(klog.Config{"retention.ms": "3600000"}); err != nil {
		return err
	}

	result, err := log.Retain(&klog.RetainOptions{DryRun: true})
	if err != nil {
		return err
	}
	fmt.Printf("dry run: would delete %d segments, %d bytes\n", result.Segments, result.Bytes)
	if err := describe(log, "after the dry run"); err != nil {
		return err
	}

	// A segment expires when its newest record is older than retention.ms.
	result, err = log.Retain(nil)
	if err != nil {
		return err
	}
	fmt.Printf("deleted %d segments, %d bytes\n", result.Segments, result.Bytes)
	return describe(log, "after")
}

func describe(log *klog.Log, when string) error {
	info, err := log.Info()
	if err != nil {
		return err
	}
	fmt.Printf("sample-readings-0 %s: %d segments, %d bytes, start offset %d, end offset %d\n",
		when, info.Segments, info.Bytes, info.LogStartOffset, info.LogEndOffset)
	return nil
}
