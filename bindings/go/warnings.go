package klog

// #include "shim.h"
import "C"

import (
	"context"
	"log/slog"
	"runtime"
	"sync/atomic"
)

const warningKinds = EventLost | EventRecovered | EventRepaired | EventConfig | EventLoadFailed | EventDirOffline |
	EventTaskFailed

var (
	warningsOff    atomic.Bool
	warningStreams atomic.Int64 // the number that are open
)

// SetLogWarnings sets whether stores and managers that are opened afterwards log their warnings to slog.Default. The default is
// true. It is safe for concurrent use.
//
// Warnings are the events whose Level is slog.LevelWarn or higher. One goroutine per manager logs them, and
// Manager.Close waits for it, so a slog.Handler must not call Close itself. Without logging, the manager keeps a bounded
// number of warnings for the first stream from Manager.Events.
func SetLogWarnings(on bool) { warningsOff.Store(!on) }

// warnings is the goroutine that logs a manager's warnings. It has no reference to the Manager, and ends when that is
// closed or garbage collected.
type warnings struct {
	stop     context.CancelFunc
	done     chan struct{}
	readOnly bool
}

// startWarnings returns nil if logging is off or cannot start.
func startWarnings(m *Manager, readOnly bool) *warnings {
	if warningsOff.Load() {
		return nil
	}
	kinds := warningKinds
	if readOnly {
		// It recovers in memory only, which is normal beside a running owner. Its reads report corruption.
		kinds &^= EventRecovered
	}
	stream, err := openEvents(m.c, kinds, 0)
	if err != nil {
		slog.Warn("klog cannot log warnings", "error", err)
		return nil
	}
	warningStreams.Add(1)
	ctx, stop := context.WithCancel(context.Background())
	w := &warnings{stop: stop, readOnly: readOnly}
	runtime.AddCleanup(m, func(stop context.CancelFunc) { stop() }, stop)
	outsideBubble(func() {
		w.done = make(chan struct{})
		go w.run(ctx, stream)
	})
	return w
}

func (w *warnings) run(ctx context.Context, stream *Events) {
	defer close(w.done)
	for events, err := stream.Poll(ctx); err == nil; events, err = stream.Poll(ctx) {
		w.log(events)
	}
	// A cancelled Poll leaves events in the stream.
	for events, _ := stream.take(); len(events) > 0; events, _ = stream.take() {
		w.log(events)
	}
	warningStreams.Add(-1)
	C.klog_events_close(stream.c)
	stream.ready.Close()
}

func (w *warnings) log(events []Event) {
	for _, event := range events {
		// Of a reader's repairs, only that of a committed offset has an effect outside its memory.
		if w.readOnly && event.Kind == "repaired" && event.Offset < 0 {
			continue
		}
		event.logTo(context.Background(), slog.Default())
	}
}

// finish returns when the remaining warnings are logged and the stream is closed.
func (w *warnings) finish() {
	if w != nil {
		w.stop()
		<-w.done
	}
}

// withoutWarningStreams reduces the library's count of handles to those that the program can close.
func withoutWarningStreams(handles uint64) uint64 {
	return uint64(max(int64(handles)-warningStreams.Load(), 0))
}
