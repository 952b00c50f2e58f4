// Fetch reads a partition's batches as a broker does, then prints its records. It writes nothing, so a broker may be
// running.
//
// Usage: fetch DIR [COUNT|all [TOPIC [PARTITION]]]
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	klog "klog/bindings/go"
)

// all is the count that reads to the log end without waiting.
const all = -1

func main() {
	if len(os.Args) < 2 || len(os.Args) > 5 || strings.HasPrefix(os.Args[1], "-") {
		usage()
	}
	args := []string{"", "all", "orders", "0"}
	copy(args, os.Args[1:])
	dir, count, topic, partition := args[0], all, args[2], parseNumber(args[3])
	if args[1] != "all" {
		count = parseNumber(args[1])
	}
	err := run(context.Background(), dir, count, topic, int32(partition))
	missing := errors.Is(err, klog.ErrLogDirNotFound) || errors.Is(err, klog.ErrUnknownTopicOrPartition)
	switch {
	case missing && len(os.Args) <= 3:
		fmt.Fprintf(os.Stderr, "fetch: no partition orders-0 in %s yet; append creates it\n", dir)
	case missing:
		fmt.Fprintf(os.Stderr, "fetch: no partition %s-%d in %s\n", topic, partition, dir)
		os.Exit(1)
	case err != nil:
		fmt.Fprintln(os.Stderr, "fetch:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string, count int, topic string, partition int32) error {
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer manager.Close()
	log, err := manager.Log(topic, partition, nil)
	if err != nil {
		return err
	}
	if err := fetchBatches(ctx, log); err != nil {
		return err
	}
	if count != all {
		fmt.Printf("; waiting for the first %d records", count)
	}
	fmt.Println()

	// A cursor decompresses batches and skips transaction markers. A record is valid until the next call.
	cursor, err := log.Cursor(klog.FromEarliest, &klog.ReadOptions{Follow: count != all})
	if err != nil {
		return err
	}
	defer cursor.Close()
	for n := 0; count == all || n < count; n++ {
		record, err := cursor.Next(ctx)
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if _, err := fmt.Printf("%d %s=%s\n", record.Offset, escape(record.Key), escape(record.Value)); err != nil {
			return err
		}
	}
	return nil
}

// fetchBatches reads whole batches from the log start offset, which retention moves forward.
func fetchBatches(ctx context.Context, log *klog.Log) error {
	info, err := log.Info()
	if err != nil {
		return err
	}
	var batches, bytes int64
	for offset, more := info.LogStartOffset, true; more && offset < info.LogEndOffset; {
		// Fetch needs no buffer. A broker would send the batches with fetched.WriteTo(connection), and call
		// FetchUnchecked, because its consumers verify checksums. This loop verifies none, so it keeps the check.
		fetched, err := log.Fetch(ctx, offset, nil)
		if err != nil {
			return err
		}
		for range fetched.Batches() {
			batches++
		}
		bytes += int64(fetched.Len())
		offset, more = fetched.NextOffset(), fetched.Len() > 0
		fetched.Close()
	}
	fmt.Printf("fetched %d batches, %d bytes, start offset %d, end offset %d", batches, bytes, info.LogStartOffset, info.LogEndOffset)
	return nil
}

// escape makes a key or value printable.
func escape(bytes []byte) string {
	if bytes == nil {
		return "(null)"
	}
	var text strings.Builder
	for _, b := range bytes {
		if b >= ' ' && b <= '~' && b != '\\' {
			text.WriteByte(b)
		} else {
			fmt.Fprintf(&text, `\x%02x`, b)
		}
	}
	return text.String()
}

func parseNumber(text string) int {
	number, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		usage()
	}
	return int(number)
}

func usage() {
	fmt.Fprintln(os.Stderr, "Usage: fetch DIR [COUNT|all [TOPIC [PARTITION]]]")
	fmt.Fprintln(os.Stderr, "Prints all records, or the first COUNT, waiting for more if needed [default: all orders 0].")
	os.Exit(2)
}
