// Recorder records each line of standard input, and keeps the newest that fit in 10 MB. The samples replay and
// follow print them.
//
// Usage: recorder DIR
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) != 2 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: recorder DIR")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "recorder:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string) (err error) {
	// A recorder must keep running, so it gives up its oldest records, and damaged ones that it finds at its start.
	config := klog.Config{"klog.dir.max.bytes": "10000000", "klog.on.full": "delete", "klog.on.corruption": "salvage"}
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true, Config: config})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()

	log, err := manager.Log("sample-lines", 0, &klog.LogOptions{Create: true})
	if err != nil {
		return err
	}
	input := bufio.NewReader(os.Stdin)
	for {
		line, readErr := input.ReadBytes('\n')
		if len(line) > 0 {
			if _, err := log.AppendOne(nil, bytes.TrimSuffix(line, []byte("\n")), time.Now()); err != nil {
				return err
			}
		}
		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}
