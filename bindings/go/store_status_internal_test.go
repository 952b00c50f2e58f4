package klog

import (
	"reflect"
	"testing"
	"time"
)

func TestTheFullRatioIsParsed(t *testing.T) {
	for trailing, expected := range map[string]float64{"\t-1": -1, "\t0": 0, "\t725\tlater": 0.725} {
		if ratio := parseStoreStatus("store\t10\t-1\t7" + trailing + "\n").FullRatio; ratio != expected {
			t.Errorf("%q: %v", trailing, ratio)
		}
	}
}

func TestTheMetricsOfAGroupAreParsed(t *testing.T) {
	const common = "store\t10\t-1\t7\t-1\ntopic\tjobs\tqueue\t2\t3\t4\t5\t0\t\ngroup\tjobs\tg\t1\t2\t3\t4\t5\t6\t0\t"
	// Released programs may have unkeyed literals, so these must keep compiling.
	group := GroupStatus{1, 2, 3, 4, 5, 6, 0, ""}
	plain := StoreStatus{10, -1, 7, map[string]TopicStatus{"jobs": {KindQueue, 2, 3, 4, 5, 0, "", map[string]GroupStatus{"g": group}}}}
	for trailing, expected := range map[string]DetailedGroupStatus{
		"\t0\t0\t0\t0":          {GroupStatus: group},
		"\t8\t9\t10\t11\tlater": {GroupStatus: group, OldestDue: 8 * time.Millisecond, FinishedJobs: 9, FailedAttempts: 10, DeadLetters: 11},
	} {
		status := parseStoreStatus(common + trailing + "\n")
		if status.Topics["jobs"].Groups["g"] != expected || !reflect.DeepEqual(status.StoreStatus, plain) {
			t.Errorf("%q: %+v", trailing, status)
		}
	}
}
