// Accounts applies each transfer of a history to a table of balances exactly once. Usage: accounts DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: accounts DIR")
		os.Exit(2)
	}
	ctx := context.Background()
	store, err := klog.OpenStore(ctx, os.Args[1], nil)
	check(err)
	defer store.Close()
	transfers, err := store.Topic(ctx, "transfers", klog.KindHistory, nil)
	check(err)
	balances, err := store.Topic(ctx, "balances", klog.KindTable, nil)
	check(err)
	_, err = transfers.SendRecords(ctx,
		klog.Record{Key: []byte("bank"), Value: []byte("bank alice 100")},
		klog.Record{Key: []byte("alice"), Value: []byte("alice bob 30")})
	check(err)
	add := func(tx *klog.Tx, account string, amount int) error {
		old, err := tx.Get(balances, []byte(account))
		balance := 0
		if old != nil {
			balance, err = strconv.Atoi(string(old.Value))
		}
		return errors.Join(err, tx.Send(balances, []byte(account), fmt.Append(nil, balance+amount)))
	}
	pending, err := transfers.Subscribe(ctx, "ledger", &klog.SubscribeOptions{StopAtEnd: true})
	check(err)
	for transfer, err := range pending.All(ctx) {
		check(err)
		from, to, amount := "", "", 0
		_, err = fmt.Sscan(string(transfer.Value), &from, &to, &amount)
		check(err)
		// Both balances and the acknowledgement are stored together, or not at all.
		check(store.Update(ctx, func(tx *klog.Tx) error {
			return errors.Join(add(tx, from, -amount), add(tx, to, amount), tx.Ack(transfer))
		}))
	}
	for balance, err := range balances.Scan(ctx, klog.KeyRange{}, klog.NoLimit) {
		check(err)
		if string(balance.Key) != "bank" {
			fmt.Printf("%s has %s\n", balance.Key, balance.Value)
		}
	}
	events, err := transfers.ReadKey(ctx, []byte("alice"), 0, klog.NoLimit)
	check(err)
	for _, event := range events {
		fmt.Printf("alice: %s\n", event.Value)
	}
}
