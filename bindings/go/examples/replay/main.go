// Replay prints the lines of the sample recorder from a time on, each after its timestamp. The recorder may be running.
//
// Usage: replay DIR TIME, where TIME is in milliseconds since 1970
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	klog "klog/bindings/go"
)

func main() {
	ms, err := strconv.ParseInt(os.Args[len(os.Args)-1], 10, 64)
	if len(os.Args) != 3 || err != nil || ms < 0 {
		fmt.Fprintln(os.Stderr, "Usage: replay DIR TIME\nTIME is in milliseconds since 1970.")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], time.UnixMilli(ms)); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string, since time.Time) (err error) {
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()
	log, err := manager.Log("sample-lines", 0, nil)
	if err != nil {
		return err
	}

	first, err := log.OffsetForTime(since)
	if err != nil {
		return err
	}
	if first.Offset == -1 {
		return nil // No record is that recent.
	}
	for record, err := range log.Records(ctx, first.Offset) {
		if err != nil {
			return err
		}
		if _, err := fmt.Printf("%d %s\n", record.Timestamp.UnixMilli(), record.Value); err != nil {
			return err
		}
	}
	return nil
}
