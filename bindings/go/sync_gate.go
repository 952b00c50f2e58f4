//go:build cgo

package klog

import (
	"math"
	"strconv"
	"sync/atomic"
)

// A call that waits for a sync in the library holds a thread. So it first takes one of its manager's maxWrites slots, as a
// store's write does. A slot is held only during the call, which waits for no other goroutine.

// newSlots returns nil, which is no limit, for a manager with several log directories. Otherwise the calls on one hung disk
// could hold all slots, and stop the other disks.
func newSlots(m *Manager) chan struct{} {
	if info, err := m.Info(); err != nil || info.DirsOnline+info.DirsOffline > 1 {
		return nil
	}
	return sharedChan(maxWrites)
}

func (m *Manager) takeSlot() {
	if m.slots != nil {
		m.slots <- struct{}{}
	}
}

func (m *Manager) tryTakeSlot() bool { return m.slots == nil || tryAcquire(m.slots) }

func (m *Manager) releaseSlot() {
	if m.slots != nil {
		<-m.slots
	}
}

// maySync reports whether the library may sync during a write to this log.
func (l *Log) maySync(durability Durability) bool {
	return durability == Fsync || l.hasFlushMessages()
}

// hasFlushMessages reports whether flush.messages is set, so that any append may sync. The result only selects how a caller
// waits, so durability does not depend on it.
func (l *Log) hasFlushMessages() bool {
	version := l.manager.configVersion.Load()
	if known := l.flushMessages.Load(); known != nil && known.configVersion == version {
		return known.isSet
	}
	config, err := l.DescribeConfig()
	if err != nil {
		// The write reports the error.
		return false
	}
	isSet := config["flush.messages"].Value != strconv.FormatInt(math.MaxInt64, 10)
	l.flushMessages.Store(&flushMessages{version, isSet})
	return isSet
}

// flushMessages caches whether a topic has flush.messages, until Manager.configVersion changes.
type flushMessages struct {
	configVersion uint64
	isSet         bool
}

// flushMessagesOf returns the cache that all Logs of a topic share, so that a new Log need not read the configuration.
func (m *Manager) flushMessagesOf(topic string) *atomic.Pointer[flushMessages] {
	cache, _ := m.flushMessages.LoadOrStore(topic, new(atomic.Pointer[flushMessages]))
	return cache.(*atomic.Pointer[flushMessages])
}
