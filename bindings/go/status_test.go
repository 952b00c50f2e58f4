package klog_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	klog "klog/bindings/go"
)

type statusRow struct {
	status klog.Status
	kafka  klog.KafkaCode
	flag   string
}

// statusRows returns the table that the bindings share, by the name of the status.
func statusRows(t *testing.T) map[string]statusRow {
	rows := map[string]statusRow{}
	for line := range strings.Lines(string(must[[]byte](t)(os.ReadFile("../../tests/data/statuses.txt")))) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var name string
		var row statusRow
		must[int](t)(fmt.Sscan(line, &name, &row.status, &row.kafka, &row.flag))
		rows[name] = row
	}
	return rows
}

func TestTheStatusTableMatchesTheLibrary(t *testing.T) {
	source := string(must[[]byte](t)(os.ReadFile("../../src/error.rs")))
	kinds := regexp.MustCompile(`(\w+) = (\d+), "(\w+)", kafka (-?\d+);`).FindAllStringSubmatch(source, -1)
	reserved := []string{"DUPLICATE_SEQUENCE_NUMBER", "PRODUCER_FENCED", "UNKNOWN_PRODUCER_ID"}
	rows := statusRows(t)
	expectEqual(t, len(rows)+len(reserved), len(kinds))
	for _, kind := range kinds {
		variant, status, name, kafka, flag := kind[1], kind[2], kind[3], kind[4], "-"
		if slices.Contains(reserved, name) {
			continue
		}
		predicate := regexp.MustCompile(`fn is_(retriable|fatal|caller_bug)\([^}]*Self::` + variant + `\b`)
		if found := predicate.FindStringSubmatch(source); found != nil {
			flag = found[1]
		}
		row := rows[name]
		expectEqual(t, fmt.Sprintf("%d %d %s", row.status, row.kafka, row.flag), status+" "+kafka+" "+flag)
	}
}

// withStatus converts to cgo's type for a status, which a test cannot name.
func withStatus[S ~int32](create func(S) error, status klog.Status) *klog.Error {
	return create(S(status)).(*klog.Error)
}

func TestEveryStatusHasItsKafkaCodeAndFlags(t *testing.T) {
	rows := statusRows(t)
	for name, row := range rows {
		if name == "STALE_HANDLE" {
			row.kafka = rows["CLOSED"].kafka
		}
		e := withStatus(klog.StatusError, row.status)
		if e.Kafka != row.kafka || e.Retriable != (row.flag == "retriable") || e.Fatal != (row.flag == "fatal") ||
			e.Misuse != (row.flag == "caller_bug") {
			t.Errorf("%s is %+v, expected %+v", name, *e, row)
		}
	}
}

func TestErrorsOfTheBindingHaveTheKafkaCodeOfTheirStatus(t *testing.T) {
	rows := statusRows(t)
	expect := func(name string, err error) {
		t.Helper()
		var e *klog.Error
		if row := rows[name]; !errors.As(err, &e) || e.Status != row.status || e.Kafka != row.kafka || e.Retriable != (row.flag == "retriable") {
			t.Errorf("got %#v, expected %+v", err, row)
		}
	}
	manager := opened(t, nil)
	log := appendValues(t, logOf(t, manager, nil), "a", "b")
	done, cancel := context.WithCancel(ctx)
	cancel()
	expect("CANCELLED", errorOf(log.Fetch(done, 0, nil)))
	expect("INVALID_ARGUMENT", klog.Malformed(0, "no header"))
	expect("LOG_FULL", errorOf(fullQueue(t, storeAt(t, t.TempDir(), nil))))

	wait := waiting(t, log, within(t), klog.WaitLogEnd, 2)
	must[bool](t)(log.TruncateTo(1))
	expect("OFFSET_OUT_OF_RANGE", (<-wait).err)

	cursor := must[*klog.Cursor](t)(log.Cursor(0, nil))
	fetch := must[*klog.Fetch](t)(log.Fetch(ctx, 0, nil))
	events := must[*klog.Events](t)(manager.Events(0, 0))
	wait = waiting(t, log, within(t), klog.WaitLogEnd, 1)
	expectError(t, errors.Join(cursor.Close(), fetch.Close(), events.Close(), manager.Close()), nil)
	expect("CLOSED", (<-wait).err)
	expect("CLOSED", errorOf(cursor.Next(ctx)))
	expect("CLOSED", errorOf(fetch.WriteTo(io.Discard)))
	expect("CLOSED", errorOf(events.Poll(ctx)))
	expect("CLOSED", errorOf(log.EndOffset()))
	expect("CLOSED", errorOf(log.Append([]klog.Record{{}}, nil)))
}
