// This program executes the commands of ../process.py with klog or NATS.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const batchSize = 100

// queue is an open contestant. Any error ends the process.
type queue interface {
	send(job []byte)
	sendBatch(jobs [][]byte)
	// work starts the workers. Each acknowledges its job when handle has returned.
	work(workers int, handle func(job []byte))
	unfinished() int
	// close also stops the workers.
	close()
}

var (
	ctx      = context.Background()
	products = map[string]func(mode, role string) queue{"klog": openKlog, "nats": openNATS}
)

func main() {
	var jobs queue
	var handled *tally
	replies := json.NewEncoder(os.Stdout)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		argument := func(i int) int { return must(strconv.Atoi(words[i])) }
		var reply []float64
		start := time.Now()
		switch words[0] {
		case "open":
			jobs = products[words[1]](words[2], words[3])
		case "fill":
			all := make([][]byte, argument(1))
			for number := range all {
				all[number] = newJob(number)
			}
			for batch := range slices.Chunk(all, batchSize) {
				jobs.sendBatch(batch)
			}
		case "send", "trickle":
			for number := range argument(1) {
				if words[0] == "trickle" {
					time.Sleep(2*time.Millisecond + rand.N(4*time.Millisecond))
				}
				jobs.send(newJob(number))
			}
		case "work":
			handled = newTally(argument(2))
			jobs.work(argument(1), handled.add)
		case "finish":
			reply = []float64{handled.finish(jobs).Seconds()}
		case "delays":
			reply = handled.delays
		case "close":
			jobs.close()
		default:
			log.Fatalf("invalid command: %s", lines.Text())
		}
		if reply == nil {
			reply = []float64{time.Since(start).Seconds()}
		}
		check(replies.Encode(reply))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
