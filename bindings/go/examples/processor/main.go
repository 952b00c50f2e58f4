// Processor turns each order into exactly one invoice and one shipment, however often it is killed.
//
// Usage: processor DIR [COUNT]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: processor DIR [COUNT]")
	}
	ctx, count, create := context.Background(), 3, &klog.LogOptions{Create: true}
	if len(os.Args) > 2 {
		count = must(strconv.Atoi(os.Args[2]))
	}
	manager := must(klog.Open(ctx, os.Args[1:2], &klog.Options{CreateDirs: true}))
	orders := must(manager.Log("orders", 0, create))
	invoices := must(manager.Log("invoices", 0, create))
	shipments := must(manager.Log("shipments", 0, create))
	cursor := must(orders.Resume("billing", klog.ResetEarliest, nil))
	batch := must(manager.WriteBatch())
	for range count {
		must(orders.AppendOne(nil, fmt.Append(nil, "order-", must(orders.EndOffset())), time.Time{}))
		for order, err := range cursor.OwnedRecords(ctx) {
			check(err)
			// Both outputs and the commit are stored, or none of them.
			check(batch.Clear())
			check(batch.Append(invoices, klog.Record{Value: order.Value}))
			check(batch.Append(shipments, klog.Record{Value: order.Value}))
			check(batch.CommitOffset(orders, "billing", order.Offset+1))
			check(batch.Write())
			fmt.Printf("processed %s\n", order.Value)
		}
	}
	check(manager.Close())
}
