// Telemetry keeps the newest 2 MiB of readings, and its uploader reports the gaps. Usage: telemetry DIR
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
		fmt.Fprintln(os.Stderr, "Usage: telemetry DIR")
		os.Exit(2)
	}
	ctx := context.Background()
	store, err := klog.OpenStore(ctx, os.Args[1], &klog.StoreOptions{DeferSync: true})
	check(err)
	defer store.Close()
	ring, err := store.Topic(ctx, "readings", klog.KindRing, &klog.TopicOptions{MaxBytes: 2 << 20, Groups: []string{"uploader"}})
	check(err)

	for range 1000 { // The uploader is offline, and the ring overflows.
		_, err := ring.Send(ctx, nil, make([]byte, 4096))
		check(err)
	}
	readings, err := ring.Subscribe(ctx, "uploader", &klog.SubscribeOptions{StopAtEnd: true})
	check(err)
	var uploaded, missed uint64
	for reading, err := range readings.All(ctx) {
		check(err)
		if reading.Missed > 0 {
			fmt.Fprintln(os.Stderr, "gap of", reading.Missed, "readings before offset", reading.Offset)
		}
		missed += reading.Missed
		uploaded++
		check(reading.Ack())
	}
	fmt.Println(uploaded+missed, "readings uploaded or reported as missed")
}
