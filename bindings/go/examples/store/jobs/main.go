// Jobs sends mail on eight workers. A job that keeps failing becomes a dead letter. Usage: jobs DIR
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: jobs DIR")
		os.Exit(2)
	}
	ctx := context.Background()
	store, err := klog.OpenStore(ctx, os.Args[1], &klog.StoreOptions{MaxBytes: 100 << 20})
	check(err)
	defer store.Close()
	jobs, err := store.Topic(ctx, "jobs", klog.KindQueue, nil)
	check(err)
	for _, address := range []string{"alice@example.com", "nobody", "bob@example.com"} {
		_, err := jobs.Send(ctx, nil, []byte(address))
		check(err)
	}

	var sent atomic.Int64
	deliver := func(ctx context.Context, job *klog.Message) error {
		if !bytes.Contains(job.Value, []byte("@")) {
			return errors.New("invalid address")
		}
		sent.Add(1)
		return nil
	}
	// Without StopAtEnd, Work runs until ctx is done.
	options := &klog.SubscribeOptions{Attempts: 3, Delays: []time.Duration{10 * time.Millisecond}, StopAtEnd: true}
	check(jobs.Work(ctx, "mail", 8, deliver, options))
	fmt.Println("sent", sent.Load(), "mails")

	dead, err := jobs.DeadLetters("mail").Subscribe(ctx, "", &klog.SubscribeOptions{StopAtEnd: true})
	check(err)
	for letter, err := range dead.All(ctx) {
		check(err)
		fmt.Printf("dead letter: %s\n", letter.Value)
	}
}
