// Archive copies the closed segments of sample-audit-0 to an archive, and only then deletes them. It is safe to run
// again after a crash.
//
// Usage: archive DIR ARCHIVE
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) != 3 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: archive DIR ARCHIVE\n"+
			"Appends 300 records to sample-audit-0 in DIR, then moves its closed segments to ARCHIVE.")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "archive:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir, archive string) (err error) {
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true, NoBackground: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()

	// Without a limit, retention deletes only the segments below the log start offset, which are archived.
	config := klog.Config{"cleanup.policy": "delete"}
	log, err := manager.Log("sample-audit", 0, &klog.LogOptions{Create: true, Config: config})
	if err != nil {
		return err
	}

	// Close two segments. A log normally rolls by itself.
	for n := 1; n <= 300; n++ {
		if _, err := log.AppendOne([]byte("user"), []byte("login"), time.Time{}); err != nil {
			return err
		}
		if n == 100 || n == 200 {
			if _, err := log.Roll(); err != nil {
				return err
			}
		}
	}
	// Without a flush, a power loss could take archived records from the log, which would then reuse their offsets.
	if err := log.Flush(-1); err != nil {
		return err
	}

	// The archive's own directory entry must be durable too.
	if err := os.Mkdir(archive, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := syncDir(archive + "/.."); err != nil {
		return err
	}

	segments, err := log.Segments()
	if err != nil {
		return err
	}
	for _, segment := range segments {
		if segment.Active {
			break
		}
		if err := copySegment(segment, archive); err != nil {
			return err
		}
		if _, err := log.DeleteRecords(segment.EndOffset); err != nil {
			return err
		}
		fmt.Printf("archived %s: offsets %d to %d, %d bytes\n",
			filepath.Base(segment.Path), segment.BaseOffset, segment.EndOffset-1, segment.Bytes)
	}

	result, err := log.Retain(nil)
	if err != nil {
		return err
	}
	fmt.Printf("deleted %d segments, start offset %d\n", result.Segments, result.LogStartOffset)
	return nil
}

// copySegment copies a segment durably. The copy gets its name only when it is complete.
func copySegment(segment klog.Segment, archive string) error {
	from, err := os.Open(segment.Path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(filepath.Join(archive, "segment.tmp"))
	if err != nil {
		return err
	}
	// A preallocated file is longer than its batches.
	_, err = io.CopyN(to, from, int64(segment.Bytes))
	if err := errors.Join(err, to.Sync(), to.Close()); err != nil {
		return fmt.Errorf("copy %s: %w", segment.Path, err)
	}
	if err := os.Rename(to.Name(), filepath.Join(archive, filepath.Base(segment.Path))); err != nil {
		return err
	}
	return syncDir(archive)
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
