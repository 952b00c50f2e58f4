//go:build klog_vendor

package klog

import "embed"

// This file is never compiled. `go mod vendor` copies a subdirectory only if some file embeds it, whatever its build tags.
// The pattern also matches library.go, so it stays valid when lib does not exist.
//
//go:embed lib*
var _ embed.FS
