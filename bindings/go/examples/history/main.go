// History adds the new records of DIR to the history in TARGET, which keeps them for 90 days. Run it every minute, beside
// the sample recorder.
//
// Usage: history DIR TARGET
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	klog "klog/bindings/go"
)

func main() {
	if len(os.Args) != 3 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "Usage: history DIR TARGET")
		os.Exit(2)
	}
	ctx, dir, target := context.Background(), os.Args[1], os.Args[2]
	_, err := klog.BackupWith(ctx, dir, target, klog.BackupOptions{Keep: 90 * 24 * time.Hour}, nil)
	if err != nil {
		fmt.Fprintln(os.Stderr, "history:", err)
		os.Exit(1)
	}
}
