package klog_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"
	_ "time/tzdata"

	klog "klog/bindings/go"
)

func TestAScheduleTakesTheNameOfItsLocation(t *testing.T) {
	jobs := topicOf(t, storeAt(t, t.TempDir(), nil), "jobs", klog.KindQueue)
	declare := func(zone *time.Location) error {
		return errorOf(jobs.SendLater(ctx, klog.Record{Value: []byte("v")}, klog.CronIn("0 7 1 1 *", zone), "a"))
	}
	// The local zone is named like this if TZ is a path. The data has one transition.
	fromFile := func(path string) *time.Location {
		header := "TZif" + string(make([]byte, 28)) + "\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x04"
		return must[*time.Location](t)(time.LoadLocationFromTZData(path, []byte(header+"\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00GMT\x00")))
	}
	link := filepath.Join(t.TempDir(), "localtime")
	expectError(t, os.Symlink("../usr/share/zoneinfo/Europe/London", link), nil)
	for zone, name := range map[*time.Location]string{
		must[*time.Location](t)(time.LoadLocation("Europe/Berlin")): "Europe/Berlin",
		nil:                         "UTC",
		time.UTC:                    "UTC",
		time.FixedZone("CET", 3600): "Etc/GMT-1",
		fromFile(link):              "Europe/London",
	} {
		expectError(t, declare(zone), nil)
		expectEqual(t, must[klog.JobPage](t)(jobs.ListJobs(ctx, klog.JobFilter{}, "", 1)).Jobs[0].Schedule, "0 7 1 1 * "+name)
	}
	expectError(t, declare(time.FixedZone("IST", 19800)), klog.ErrInvalidArgument)
	expectError(t, declare(fromFile(link+".copy")), klog.ErrInvalidArgument)
}
