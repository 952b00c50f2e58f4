//go:build cgo

package klog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// zoneName returns the IANA name of a location. The store keeps a schedule's zone by name, because any process may fire it.
func zoneName(zone *time.Location) (string, error) {
	if zone == nil {
		return "UTC", nil
	}
	now := time.Now().In(zone)
	// The name of a time.FixedZone is arbitrary, and may be that of a zone with daylight saving time.
	if start, end := now.ZoneBounds(); start.IsZero() && end.IsZero() {
		_, seconds := now.Zone()
		switch {
		case seconds == 0:
			return "UTC", nil
		case seconds%3600 == 0:
			// These names have the opposite sign.
			return fmt.Sprintf("Etc/GMT%+d", -seconds/3600), nil
		default:
			return "", fmt.Errorf("the fixed offset %s has no IANA name; use time.LoadLocation", now.Format("-07:00"))
		}
	}
	// time.Local is named after the variable TZ, which may be a path.
	path := zone.String()
	if path == "Local" {
		path = "/etc/localtime"
	} else if !filepath.IsAbs(path) {
		return path, nil
	}
	target, _ := os.Readlink(path)
	for _, file := range []string{path, target} {
		if _, name, found := strings.Cut(file, "zoneinfo/"); found {
			return name, nil
		}
	}
	return "", fmt.Errorf("the local time zone has no IANA name, because %s is not a link into zoneinfo; set TZ, or use time.LoadLocation", path)
}
