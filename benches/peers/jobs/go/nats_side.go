package main

import (
	"log"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// addressFile tells the second process where the owner's server listens.
const addressFile = "address"

type natsQueue struct {
	// server is nil in the second process.
	server     *server.Server
	connection *nats.Conn
	client     jetstream.JetStream
	stream     jetstream.Stream
	awaitsAcks bool
}

func openNATS(mode, role string) queue {
	q := &natsQueue{awaitsAcks: mode == "awaited"}
	if role == "second" {
		q.connection = must(nats.Connect(string(must(os.ReadFile(addressFile)))))
	} else {
		q.server = startServer(mode == "synced", role == "owner")
		q.connection = must(nats.Connect("", nats.InProcessServer(q.server)))
	}
	q.client = must(jetstream.New(q.connection))
	q.stream = must(q.client.CreateStream(ctx, jetstream.StreamConfig{
		Name: "jobs", Storage: jetstream.FileStorage, Retention: jetstream.WorkQueuePolicy,
	}))
	return q
}

// startServer embeds a server, which listens on the loopback interface only if it is shared.
func startServer(syncsEachWrite, isShared bool) *server.Server {
	embedded := must(server.NewServer(&server.Options{
		JetStream:  true,
		StoreDir:   "store",
		SyncAlways: syncsEachWrite,
		DontListen: !isShared,
		Host:       "127.0.0.1",
		Port:       server.RANDOM_PORT,
		NoSigs:     true,
	}))
	embedded.Start()
	if !embedded.ReadyForConnections(time.Minute) {
		log.Fatal("the NATS server has not started")
	}
	if isShared {
		check(os.WriteFile(addressFile, []byte(embedded.ClientURL()), 0o600))
	}
	return embedded
}

func (q *natsQueue) send(job []byte) { must(q.client.Publish(ctx, "jobs", job)) }

// sendBatch ignores the replies. A job that was not stored fails the measurement, because it is never handled.
func (q *natsQueue) sendBatch(jobs [][]byte) {
	for _, job := range jobs {
		must(q.client.PublishAsync("jobs", job))
	}
	<-q.client.PublishAsyncComplete()
}

// work uses one pull consumer, which prefetches 500 jobs. Its callback is the only worker, or feeds the workers.
func (q *natsQueue) work(workers int, handle func([]byte)) {
	run := func(job jetstream.Msg) {
		handle(job.Data())
		if q.awaitsAcks {
			check(job.DoubleAck(ctx))
		} else {
			check(job.Ack())
		}
	}
	callback := run
	if workers > 1 {
		ready := make(chan jetstream.Msg)
		callback = func(job jetstream.Msg) { ready <- job }
		for range workers {
			go func() {
				for {
					run(<-ready)
				}
			}()
		}
	}
	consumer := must(q.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers"}))
	must(consumer.Consume(callback))
}

func (q *natsQueue) unfinished() int { return int(must(q.stream.Info(ctx)).State.Msgs) }

func (q *natsQueue) close() {
	q.connection.Close()
	if q.server != nil {
		q.server.Shutdown()
		q.server.WaitForShutdown()
	}
}
