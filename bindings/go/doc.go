// Package klog is Apache Kafka's log as a library, called through cgo. It opens Kafka log directories in process,
// without a JVM or a broker, to append, read, compact and recover. A stock Kafka broker can load what it writes.
//
// # The log API
//
// A [Manager] has log directories, and a [Log] is one partition. The next three sections say more about them.
//
//	manager, err := klog.Open(ctx, []string{"data"}, &klog.Options{CreateDirs: true})
//	log, err := manager.Log("orders", 0, &klog.LogOptions{Create: true})
//	result, err := log.Append([]klog.Record{{Key: []byte("order-7"), Value: []byte("paid")}}, nil)
//	for record, err := range log.OwnedRecords(ctx, result.FirstOffset, nil) {
//		...
//	}
//	err = manager.Close()
//
// # Memory
//
// OwnedRecords, Get and Last return copies. Records, Follow, Cursor.All and Cursor.Next are the fast path: their
// records point into a reused buffer and are valid only until the next read.
// Appended records are copied. A reused Cursor or Batch does not allocate per record. With -tags klog_debug,
// invalidated records are overwritten, so that tests notice a late use.
//
// A Fetch is zero-copy: its bytes are a file mapping that Close unmaps.
//
// # Waiting
//
// Log.Follow and reads with ReadOptions.Follow wait at the log end until records arrive or the context is done.
// Log.Wait waits for an offset. Waiting goroutines hold no threads: one goroutine per manager, started by the first
// wait, serves them all. Ticket.Wait appends the pending records itself, unless another caller is doing so.
//
// Concurrent synced appends and flushes of a Log share a sync, and wait for it without a thread each.
//
// # Closing
//
// Close on a Manager, Log, Cursor, Fetch, Appender or Events is idempotent and safe to call concurrently with other
// methods. Waiting and later calls return ErrClosed, which matches os.ErrClosed. Closing a manager closes everything
// opened from it except a Fetch. The garbage collector closes forgotten objects and Leaked counts them. It never
// closes a Manager or an Appender, because that would flush, or a Fetch whose bytes were handed out.
//
// # Warnings
//
// A manager logs its warnings, such as a recovered log or deleted unread records, to slog.Default. SetLogWarnings turns
// that off.
//
// # Errors
//
// Errors have the type *Error, with fields for the status, Kafka's code, the path and the offset. errors.Is matches
// statuses (ErrOffsetOutOfRange), system errors and standard errors (os.ErrClosed, context.Canceled).
//
// # Linking
//
// A module from `make dist` contains the static library. In klog's repository, run `make go-lib` to build it.
// -tags klog_dynamic links the installed library through pkg-config. -tags musl links the one in lib/GOOS_GOARCH_musl.
//
// # The store
//
// [OpenStore] builds durable queues, rings, histories and tables on that log. Several processes can share them.
//
//	store, err := klog.OpenStore(ctx, "data", nil)
//	defer store.Close()
//	jobs, err := store.Topic(ctx, "jobs", klog.KindQueue, nil)
//	_, err = jobs.Send(ctx, key, value)
//	err = jobs.Work(ctx, "mail", 8, deliver, nil)
//
// [Topic.Subscribe] reads in order, [Topic.Work] runs jobs in parallel, and [Store.Update] is a transaction.
package klog
