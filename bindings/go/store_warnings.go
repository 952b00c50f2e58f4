//go:build cgo

package klog

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"unicode"
)

func logStoreWarning(dir, text string) {
	slog.Warn("klog: "+withoutControls(text), storeAttrs(dir, warningAttrs(text)))
}

// withoutControls escapes the control characters in a message, which slog's default handler prints as they are.
func withoutControls(text string) string {
	var plain strings.Builder
	for _, r := range text {
		if unicode.IsControl(r) {
			fmt.Fprintf(&plain, "\\u%04x", r)
		} else {
			plain.WriteRune(r)
		}
	}
	return plain.String()
}

// storeAttrs returns the attributes of a message of the store in dir. Like those of a manager, they form the group "klog".
func storeAttrs(dir string, more []any) slog.Attr {
	return slog.Group("klog", append([]any{"dir", dir}, more...)...)
}

// warningAttrs returns the job or group that a warning is about. The library reports only a text, so one in another form,
// as from the owner of another release, has no attributes.
func warningAttrs(text string) []any {
	var group, place string
	var attempt int
	var offset int64
	if _, err := fmt.Sscanf(text, "group %s of topic %s is blocked", &group, &place); err == nil {
		return []any{"topic", place, "group", group}
	}
	if _, err := fmt.Sscanf(text, "group %s attempt %d of the job at offset %d of %s failed", &group, &attempt, &offset, &place); err != nil {
		return nil
	}
	dash := strings.LastIndexByte(place, '-')
	partition, err := strconv.Atoi(place[dash+1:])
	if dash < 0 || err != nil {
		return nil
	}
	return jobAttrs(place[:dash], strings.TrimSuffix(group, ":"), partition, offset, attempt)
}

func jobAttrs(topic, group string, partition int, offset int64, attempt int) []any {
	return []any{"topic", topic, "group", group, "partition", partition, "offset", offset, "attempt", attempt}
}
