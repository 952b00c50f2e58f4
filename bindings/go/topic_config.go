package klog

// #include "shim.h"
import "C"

import (
	"runtime"
	"strings"
)

// AlterConfig sets and deletes single overrides of the log's topic and keeps the others. A deleted key takes its
// inherited value. The changes are durable when it returns, and apply to all partitions; after an error none is made.
func (l *Log) AlterConfig(set Config, deleteKeys ...string) error {
	defer runtime.KeepAlive(l)
	config, failed := cConfig(C.KLOG_CONFIG_TOPIC, set)
	if failed != nil {
		return failed
	}
	defer C.klog_config_close(config)
	defer l.manager.configVersion.Add(1)
	at, size := chars(strings.Join(deleteKeys, ","))
	err := cError()
	return l.failed(C.klog_log_alter_config(l.c, config, at, size, &err), &err)
}

// ConfigEntry is the effective value of one topic key.
type ConfigEntry struct {
	Value string
	// Source is where the value comes from, such as "DYNAMIC_TOPIC_CONFIG" or "DEFAULT_CONFIG".
	Source string
	// Suspended is empty, or says why background work does not apply a cleanup policy or a retention limit:
	// "not-stated", "built-in", "unmanaged", "no-metadata", "unreadable" or "tiered".
	Suspended string
}

// DescribeConfig returns the log's effective configuration by key.
func (l *Log) DescribeConfig() (map[string]ConfigEntry, error) {
	defer runtime.KeepAlive(l)
	described, err := text(func(buf *C.char, size C.size_t, needed *C.size_t, err *C.klog_error) C.klog_status {
		return C.klog_log_describe_config(l.c, buf, size, needed, err)
	})
	if err != nil {
		return nil, err
	}
	entries := map[string]ConfigEntry{}
	for _, line := range lines(described) {
		of := fields(line)
		entries[of[0]] = ConfigEntry{Value: of[1], Source: of[2], Suspended: of[3]}
	}
	return entries, nil
}
