// Member is the Go process of tests/processes/check.py, which describes what it does and prints. Usage: member DIR NAME
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		fmt.Println("failed", err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func account(n int) []byte { return fmt.Append(nil, n%10) }

func add(tx *klog.Tx, balances *klog.Topic, key []byte, amount int) error {
	if old := must(tx.Get(balances, key)); old != nil {
		amount += must(strconv.Atoi(string(old.Value)))
	}
	return tx.Send(balances, key, fmt.Append(nil, amount))
}

func sendUntilInputEnds(ctx context.Context, transfers *klog.Topic, name string) {
	var ended atomic.Bool
	go func() {
		must(io.ReadAll(os.Stdin))
		ended.Store(true)
	}()
	for n := 1; !ended.Load(); n++ {
		id := fmt.Sprint(n, "-", name)
		fmt.Println("sending", id)
		if _, err := transfers.Send(ctx, account(n), fmt.Appendf(nil, "%-4096s", id)); errors.Is(err, klog.ErrOutcomeUnknown) {
			fmt.Println("unknown", id)
		} else {
			fmt.Println("sent", must(id, err))
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func main() {
	ctx, stop := context.WithCancel(context.Background())
	store := must(klog.OpenStore(ctx, os.Args[1], &klog.StoreOptions{MaxBytes: 8 << 20}))
	transfers := must(store.Topic(ctx, "transfers", klog.KindQueue, &klog.TopicOptions{Partitions: 2}))
	balances := must(store.Topic(ctx, "balances", klog.KindTable, nil))
	ledger := must(store.Topic(ctx, "ledger", klog.KindHistory, nil))
	go func() {
		defer stop()
		sendUntilInputEnds(ctx, transfers, os.Args[2])
	}()
	check(transfers.Work(ctx, "bank", 2, func(ctx context.Context, job *klog.Message) error {
		id := strings.TrimSpace(string(job.Value))
		n := must(strconv.Atoi(strings.Split(id, "-")[0]))
		fmt.Println("ran", id)
		err := store.Update(ctx, func(tx *klog.Tx) error {
			return errors.Join(add(tx, balances, account(n), -n), add(tx, balances, account(n/3), n),
				tx.Send(ledger, nil, []byte(id)), tx.Ack(job))
		})
		if errors.Is(err, klog.ErrOutcomeUnknown) {
			fmt.Println("unknown-transfer", id)
			return err
		}
		check(err)
		return nil
	}, &klog.SubscribeOptions{Attempts: 100, Delays: []time.Duration{10 * time.Millisecond}}))
	check(store.Close())
}
