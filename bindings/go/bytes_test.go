package klog_test

import (
	"errors"
	"iter"
	"maps"
	"math"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// withPointers has bytes in the same allocation as a Go pointer. cgo panics if they reach C as an unsafe.Pointer.
type withPointers struct {
	bytes   [1024]byte
	pointer *int
}

// onHeap makes the struct escape, because cgo does not check the stack.
var onHeap *withPointers

// inStruct returns a copy of data that is stored in a withPointers.
func inStruct[T string | []byte](data T) []byte {
	onHeap = &withPointers{pointer: new(int)}
	return append(onHeap.bytes[:0], data...)
}

func recordInStruct() klog.Record {
	return klog.Record{Key: inStruct("k"), Value: inStruct("v"), Headers: []klog.Header{{Key: "h", Value: inStruct("v")}}}
}

// byteCalls maps the name of an exported call to a function that calls it. The functions may run in any order.
type byteCalls map[string]func() error

func TestSlicesMayPointIntoAStructWithPointers(t *testing.T) {
	calls := codecByteCalls(t)
	maps.Copy(calls, logByteCalls(t))
	store := storeAt(t, t.TempDir(), nil)
	maps.Copy(calls, storeByteCalls(t, store))
	maps.Copy(calls, messageByteCalls(t, store))
	for _, name := range callsThatTakeBytes(t) {
		if call := calls[name]; call == nil {
			t.Errorf("%s takes bytes: add it to this test", name)
		} else if err := call(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		delete(calls, name)
	}
	for name := range calls {
		t.Errorf("%s was not found among the calls that take bytes", name)
	}
}

// expectItems consumes a sequence, which must have count items, and returns its first error.
func expectItems[T any](t *testing.T, items iter.Seq2[T, error], count int) error {
	t.Helper()
	found := 0
	for _, err := range items {
		if err != nil {
			return err
		}
		found++
	}
	expectEqual(t, found, count)
	return nil
}

func encodedInStruct(t *testing.T) []byte {
	var batch klog.Batch
	batch.AddKeyValue([]byte("k"), []byte("v"), time.Time{})
	return inStruct(must[[]byte](t)(batch.Encode(nil, 0, nil)))
}

func codecByteCalls(t *testing.T) byteCalls {
	r, raw := recordInStruct(), klog.RawBatch(encodedInStruct(t))
	var batch klog.Batch
	batch.Add(&r)
	encode := func() error { return errorOf(batch.Encode(inStruct(""), 0, nil)) }
	return byteCalls{
		"Batch.Add":           func() error { batch.Add(&r); return encode() },
		"Batch.AddKeyValue":   func() error { batch.AddKeyValue(r.Key, r.Value, time.Time{}); return encode() },
		"Batch.Encode":        encode,
		"Decode":              func() error { return expectItems(t, klog.Decode(raw, nil), 1) },
		"NextBatch":           func() error { klog.NextBatch(raw); return nil },
		"PartitionForKey":     func() error { return errorOf(klog.PartitionForKey(r.Key, 3)) },
		"RawBatch.BaseOffset": func() error { expectEqual(t, raw.BaseOffset(), 0); return nil },
		"RawBatch.LastOffset": func() error { expectEqual(t, raw.LastOffset(), 0); return nil },
		"RawBatch.Magic":      func() error { expectEqual(t, raw.Magic(), 2); return nil },
		"RawBatch.Records":    func() error { expectEqual(t, raw.Records(), 1); return nil },
		"Record.Clone":        func() error { expectEqual(t, string(r.Clone().Key), "k"); return nil },
	}
}

func logByteCalls(t *testing.T) byteCalls {
	r, absent, id := recordInStruct(), inStruct("absent"), (*[16]byte)(inStruct("0123456789abcdef"))
	records := []klog.Record{r}
	manager := opened(t, nil)
	log := appendValues(t, logOf(t, manager, klog.Config{"cleanup.policy": "compact"}), "v")
	table := must[*klog.Table](t)(manager.Table(ctx, log.ID().Topic, 0, nil))
	appender := must[*klog.Appender](t)(log.Appender(nil))
	write := must[*klog.WriteBatch](t)(manager.WriteBatch())
	t.Cleanup(func() { expectError(t, errors.Join(write.Close(), appender.Close(), table.Close()), nil) })
	return byteCalls{
		"Appender.Add":         func() error { return errorOf(appender.Add(ctx, r)) },
		"Log.Append":           func() error { return errorOf(log.Append(records, nil)) },
		"Log.AppendOne":        func() error { return errorOf(log.AppendOne(r.Key, r.Value, time.Time{})) },
		"Log.AppendRaw":        func() error { return errorOf(log.AppendRaw(encodedInStruct(t), nil)) },
		"Manager.AppendMany":   func() error { return manager.AppendMany([]klog.AppendItem{{Log: log, Records: records}}, nil) },
		"Manager.WriteMeta":    func() error { return opened(t, nil).WriteMeta(0, "MkU3OEVBNTcwNTJENDM2Qg", 1, id) },
		"Table.AppendIf":       func() error { return errorOf(table.AppendIf(log, absent, klog.KeyAbsent, records, nil)) },
		"Table.Get":            func() error { return errorOf(table.Get(r.Key)) },
		"WriteBatch.Append":    func() error { return write.Append(log, r) },
		"WriteBatch.ExpectKey": func() error { return write.ExpectKey(table, log, absent, klog.KeyAbsent) },
		"Log.ReadRaw": func() error {
			source, dst := appendValues(t, created(t, nil), "a", "b", "c"), inStruct(make([]byte, 512))
			read := must[klog.ReadResult](t)(source.ReadRaw(ctx, 0, dst, nil))
			return expectItems(t, klog.Decode(dst[:read.Bytes], nil), 3)
		},
		"Manager.CreateLog": func() error {
			return errorOf(opened(t, nil).CreateLog("other", 0, &klog.CreateOptions{TopicID: id, DirectoryID: id}))
		},
		"Manager.Log": func() error {
			return must[*klog.Log](t)(manager.Log("other", 0, &klog.LogOptions{Create: true, TopicID: id})).Close()
		},
	}
}

func storeByteCalls(t *testing.T, store *klog.Store) byteCalls {
	r, later := recordInStruct(), klog.After(time.Hour)
	keys := klog.KeyRange{Prefix: inStruct("k"), Start: inStruct("a"), End: inStruct("z"), After: inStruct("b")}
	reversed := keys
	reversed.After = inStruct("y")
	filter := klog.JobFilter{State: klog.JobScheduled, Key: r.Key}
	table := partitioned(t, store, "table", klog.KindTable, 1, r)
	history := partitioned(t, store, "history", klog.KindHistory, 1, r)
	queue := topicOf(t, store, "queue", klog.KindQueue)
	inTx := func(body func(*klog.Tx) error) func() error {
		return func() error { return store.Update(ctx, body) }
	}
	return byteCalls{
		"Topic.CountKeys":      func() error { return errorOf(table.CountKeys(ctx, keys)) },
		"Topic.DiscardJobs":    func() error { return errorOf(queue.DiscardJobs(ctx, filter)) },
		"Topic.Get":            func() error { return errorOf(table.Get(ctx, r.Key)) },
		"Topic.ListJobs":       func() error { return errorOf(queue.ListJobs(ctx, filter, "", 10)) },
		"Topic.ReadKey":        func() error { return errorOf(history.ReadKey(ctx, r.Key, 0, 10)) },
		"Topic.ReadKeyReverse": func() error { return errorOf(history.ReadKeyReverse(ctx, r.Key, math.MaxInt64, 10)) },
		"Topic.RetryJobs":      func() error { return errorOf(queue.RetryJobs(ctx, filter)) },
		"Topic.Scan":           func() error { return expectItems(t, table.Scan(ctx, keys, 10), 1) },
		"Topic.ScanReverse":    func() error { return expectItems(t, table.ScanReverse(ctx, reversed, 10), 1) },
		"Topic.Send":           func() error { return errorOf(queue.Send(ctx, r.Key, r.Value)) },
		"Topic.SendLater":      func() error { return errorOf(queue.SendLater(ctx, r, later, "id")) },
		"Topic.SendRecords":    func() error { return errorOf(queue.SendRecords(ctx, r, r)) },
		"Topic.SendUnique":     func() error { return errorOf(queue.SendUnique(ctx, r)) },
		"Topic.WaitForKey":     func() error { return errorOf(table.WaitForKey(ctx, r.Key, klog.AnyOffset)) },
		"Tx.Get":               inTx(func(tx *klog.Tx) error { return errorOf(tx.Get(table, r.Key)) }),
		"Tx.ReadKey":           inTx(func(tx *klog.Tx) error { return errorOf(tx.ReadKey(history, r.Key, 0, 10)) }),
		"Tx.ReadKeyReverse":    inTx(func(tx *klog.Tx) error { return errorOf(tx.ReadKeyReverse(history, r.Key, math.MaxInt64, 10)) }),
		"Tx.Send":              inTx(func(tx *klog.Tx) error { return tx.Send(queue, r.Key, r.Value) }),
		"Tx.SendLater":         inTx(func(tx *klog.Tx) error { return errorOf(tx.SendLater(queue, r, later, "id")) }),
		"Tx.SendRecords":       inTx(func(tx *klog.Tx) error { return tx.SendRecords(queue, r, r) }),
		"Tx.SendUnique":        inTx(func(tx *klog.Tx) error { return tx.SendUnique(queue, r) }),
	}
}

// messageByteCalls has the calls that take a Message, whose record the caller may replace.
func messageByteCalls(t *testing.T, store *klog.Store) byteCalls {
	output := topicOf(t, store, "output", klog.KindHistory)
	queue := topicOf(t, store, "jobs", klog.KindQueue)
	jobs := subscribed(t, queue, "workers", &klog.SubscribeOptions{Work: true})
	job := func() *klog.Message {
		must[klog.Position](t)(queue.Send(ctx, nil, []byte("v")))
		message := received(t, jobs)
		message.Record = recordInStruct()
		return message
	}
	return byteCalls{
		"AckMany":          func() error { return klog.AckMany([]*klog.Message{job()}) },
		"Message.Ack":      func() error { return job().Ack() },
		"Message.Postpone": func() error { return job().Postpone(time.Hour) },
		"Message.Reject":   func() error { return job().Reject("reason") },
		"Message.Retry":    func() error { return job().Retry("reason") },
		"Message.Handling": func() error {
			message := job()
			return errors.Join(errorOf(output.SendRecords(message.Handling(ctx), message.Record)), message.Ack())
		},
		"Tx.Ack": func() error {
			message := job()
			return store.Update(ctx, func(tx *klog.Tx) error { return tx.Ack(message) })
		},
	}
}
