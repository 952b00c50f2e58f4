// Follow prints the lines of the sample recorder as they arrive, each after its partition and offset. The next run continues
// where this one stopped.
//
// Usage: follow DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) != 2 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: follow DIR")
		os.Exit(2)
	}
	for {
		err := follow(context.Background(), os.Args[1])
		fmt.Fprintln(os.Stderr, "follow:", err)
		// This error reports records that were deleted before they were read. The group continues after them.
		if !errors.Is(err, klog.ErrOffsetOutOfRange) {
			os.Exit(1)
		}
	}
}

func follow(ctx context.Context, dir string) error {
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{Consumer: true})
	if err != nil {
		return err
	}
	defer manager.Close()
	options := &klog.TopicCursorOptions{Group: "sample-follower", Follow: true}
	return manager.ReadTopic(ctx, "sample-lines", options, func(record klog.TopicRecord) error {
		_, err := fmt.Printf("%d %d %s\n", record.Partition, record.Offset, record.Value)
		return err
	})
}
