package klog

// #include "shim.h"
import "C"

import (
	"cmp"
	"runtime"
	"strconv"
	"sync"
)

// MetricType is the type of a metric.
type MetricType uint32

const (
	// Gauge rises and falls.
	Gauge MetricType = C.KLOG_METRIC_GAUGE
	// Counter only rises: Kafka's meter.
	Counter MetricType = C.KLOG_METRIC_COUNTER
	// TimerCount is the number of samples of a timer.
	TimerCount MetricType = C.KLOG_METRIC_TIMER_COUNT
	// TimerSum is the total duration of a timer's samples.
	TimerSum MetricType = C.KLOG_METRIC_TIMER_SUM
)

// Metric is a metric under Kafka's name, and its value.
type Metric struct {
	Name, Unit, Help string
	Type             MetricType
	Value            uint64
}

// described are all metrics, without values. The library's table does not change.
var described = sync.OnceValue(func() []Metric {
	var all []Metric
	for {
		c := C.klog_metric{struct_size: C.sizeof_klog_metric}
		err := cError()
		if C.klog_metric_describe(C.uint32_t(len(all)), &c, &err) != C.KLOG_OK {
			return all
		}
		all = append(all, Metric{C.GoString(c.name), C.GoString(c.unit), C.GoString(c.help), MetricType(c._type), 0})
	}
})

// Metrics returns the metrics of the whole manager.
func (m *Manager) Metrics() ([]Metric, error) {
	return metrics(m, C.klog_log{})
}

// Metrics returns each metric at its narrowest scope: this log, its topic, its directory or the manager.
func (l *Log) Metrics() ([]Metric, error) {
	defer runtime.KeepAlive(l)
	all, err := metrics(l.manager, l.c)
	return all, l.named(err)
}

func metrics(m *Manager, only C.klog_log) ([]Metric, error) {
	all := append([]Metric(nil), described()...)
	values := make([]C.uint64_t, len(all))
	var count C.size_t
	err := cError()
	status := C.klog_metrics_read(m.c, only, &values[0], C.size_t(len(values)), &count, &err)
	if status != C.KLOG_OK {
		return nil, newError(status, &err)
	}
	for i := range all {
		all[i].Value = uint64(values[i])
	}
	return all, nil
}

// MetricSample is the value of a metric for one directory, topic, partition or group.
type MetricSample struct {
	Metric
	// Labels are those of the OpenMetrics text, such as "topic", "partition" and "group".
	Labels map[string]string
}

// MetricSamples returns every value with its labels. Unlike Metrics, it adds nothing up.
func (m *Manager) MetricSamples() ([]MetricSample, error) {
	listed, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_metrics_list(m.c, C.klog_log{}, buf, size, needed, err)
	})
	var all []MetricSample
	for _, line := range lines(listed) {
		of := fields(line)
		index, _ := strconv.Atoi(of[0])
		sample := MetricSample{described()[index], map[string]string{}}
		sample.Value, _ = strconv.ParseUint(of[1], 10, 64)
		for i := 2; i+1 < len(of); i += 2 {
			// Here "-" is a name, not a missing field.
			sample.Labels[of[i]] = cmp.Or(of[i+1], "-")
		}
		all = append(all, sample)
	}
	return all, err
}

// MetricsText returns all metrics in the OpenMetrics text format.
func (m *Manager) MetricsText() (string, error) {
	return text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_metrics_text(m.c, C.KLOG_METRICS_OPENMETRICS, buf, size, needed, err)
	})
}
