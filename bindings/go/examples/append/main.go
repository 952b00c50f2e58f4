// Append writes to the partition orders-0 in three ways: a single record, a compressed batch, and a conditional append.
//
// Usage: append DIR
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
		fmt.Fprintln(os.Stderr, "Usage: append DIR\nAppends five records to the partition orders-0 in DIR.")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "append:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string) (err error) {
	// With Application, a log keeps to the limits that are stated, and deletes nothing else.
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()
	log, err := manager.Log("orders", 0, &klog.LogOptions{Create: true})
	if err != nil {
		return err
	}

	// A nil key means no key, and a nil value is a tombstone. The zero time means now.
	offset, err := log.AppendOne([]byte("order-1"), []byte("paid"), time.Time{})
	if err != nil {
		return err
	}
	fmt.Printf("appended 1 record at offset %d\n", offset)

	// A batch is atomic: either all of its records are appended, or none.
	source := []klog.Header{{Key: "source", Value: []byte("sample")}}
	result, err := log.Append([]klog.Record{
		{Key: []byte("order-2"), Value: []byte("new"), Headers: source},
		{Key: []byte("order-3"), Value: []byte("new"), Headers: source},
		{Key: []byte("order-4"), Value: []byte("new"), Headers: source},
	}, &klog.AppendOptions{Compression: klog.CompressionZstd})
	if err != nil {
		return err
	}
	fmt.Printf("appended %d records at offsets %d to %d\n", result.Records, result.FirstOffset, result.LastOffset)

	// A conditional append requires the log to end at the expected offset. The first attempt is stale on purpose.
	records := []klog.Record{{Key: []byte("order-2"), Value: []byte("new")}}
	result, err = log.Append(records, &klog.AppendOptions{ExpectedLogEnd: &offset})
	var mismatch *klog.Error
	if errors.As(err, &mismatch) && mismatch.Status == klog.ErrLogEndMismatch {
		fmt.Printf("conditional append rejected: the end offset is %d, not %d\n", mismatch.Offset, offset)
		result, err = log.Append(records, &klog.AppendOptions{ExpectedLogEnd: &mismatch.Offset})
	}
	if err != nil {
		return err
	}
	fmt.Printf("appended 1 record at offset %d\n", result.FirstOffset)

	// After the flush, the records survive power loss.
	if err := log.Flush(-1); err != nil {
		return err
	}
	info, err := log.Info()
	if err != nil {
		return err
	}
	fmt.Printf("flushed orders-0: %d bytes, end offset %d\n", info.Bytes, info.LogEndOffset)
	return nil
}
