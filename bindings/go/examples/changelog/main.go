// Changelog keeps settings in a compacted log. It sets KEY, or deletes it if there is no VALUE, and then prints all
// settings.
//
// Usage: changelog DIR [KEY [VALUE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) < 2 || len(os.Args) > 4 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: changelog DIR [KEY [VALUE]]")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "changelog:", err)
		os.Exit(1)
	}
}

func apply(settings map[string]string, change klog.Record) {
	if change.Value == nil { // A tombstone.
		delete(settings, string(change.Key))
	} else {
		settings[string(change.Key)] = string(change.Value)
	}
}

func run(ctx context.Context, dir string, args []string) (err error) {
	manager, err := klog.Open(ctx, []string{dir}, &klog.Options{CreateDirs: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()

	config := klog.Config{"cleanup.policy": "compact"}
	log, err := manager.Log("sample-settings", 0, &klog.LogOptions{Create: true, Config: config})
	if err != nil {
		return err
	}
	settings := map[string]string{}
	for change, err := range log.Records(ctx, klog.FromEarliest) {
		if err != nil {
			return err
		}
		apply(settings, change)
	}

	if len(args) > 0 {
		change := klog.Record{Key: []byte(args[0])}
		if len(args) > 1 {
			change.Value = []byte(args[1])
		}
		// Store the change first, so that the program never uses a setting that it could lose.
		if _, err := log.Append([]klog.Record{change}, &klog.AppendOptions{Durability: klog.Fsync}); err != nil {
			return err
		}
		apply(settings, change)
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if _, err := fmt.Printf("%s=%s\n", key, settings[key]); err != nil {
			return err
		}
	}
	return nil
}
