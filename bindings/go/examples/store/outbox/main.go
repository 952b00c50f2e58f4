// Outbox keeps each order until two groups have it, in at most 16 MiB. Usage: outbox DIR
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: outbox DIR")
		os.Exit(2)
	}
	ctx := context.Background()
	store, err := klog.OpenStore(ctx, os.Args[1], &klog.StoreOptions{MaxBytes: 16 << 20})
	check(err)
	defer store.Close()
	groups := []string{"mail", "audit"}
	outbox, err := store.Topic(ctx, "outbox", klog.KindQueue, &klog.TopicOptions{Partitions: 4, Groups: groups})
	check(err)

	for n := range 20 {
		// The orders of one customer stay in order. Send waits while the store is full.
		_, err := outbox.Send(ctx, fmt.Append(nil, "customer-", n%7), fmt.Append(nil, "order-", n))
		check(err)
	}
	for _, group := range groups {
		orders, err := outbox.Subscribe(ctx, group, &klog.SubscribeOptions{StopAtEnd: true})
		check(err)
		delivered := 0
		for order, err := range orders.All(ctx) {
			check(err)
			delivered++ // Deliver first: a crash before the Ack repeats the order.
			check(order.Ack())
		}
		check(orders.Close())
		fmt.Println(group, "delivered", delivered, "orders")
	}
}
