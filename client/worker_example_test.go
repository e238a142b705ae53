package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

// This example sends emails from a queue. One succeeds at its third attempt, one is rejected and becomes a dead letter,
// and one is not due until tomorrow.
func ExampleWorker() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	admin := client.NewAdmin(c)
	if _, err := admin.CreateTopic(ctx, "emails", 1, nil); err != nil {
		log.Fatal(err)
	}
	if _, err := admin.CreateTopic(ctx, "emails-dead", 1, map[string]string{"errors.deadletterqueue.group.enable": "true"}); err != nil {
		log.Fatal(err)
	}
	err = admin.CreateQueue(ctx, "mailer", []string{"emails"}, map[string]string{
		"share.retry.backoff.ms":            "20",
		"share.delay.enable":                "true",
		"errors.deadletterqueue.topic.name": "emails-dead",
	})
	if err != nil {
		log.Fatal(err)
	}

	p, err := client.NewProducer(c, client.ProducerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close(ctx)
	tomorrow := client.DeliverAt(time.Now().Add(24 * time.Hour))
	err = p.ProduceSync(ctx,
		&client.Record{Topic: "emails", Value: []byte("bob@example.com"), Headers: []client.Header{tomorrow}},
		&client.Record{Topic: "emails", Value: []byte("nobody")},
		&client.Record{Topic: "emails", Value: []byte("ada@example.com")})
	if err != nil {
		log.Fatal(err)
	}

	// A service would set Concurrency instead of StopAfter, and cancel ctx to stop.
	w, err := client.NewWorker(c, client.WorkerConfig{Queue: "mailer", StopAfter: 4})
	if err != nil {
		log.Fatal(err)
	}
	err = w.Run(ctx, func(_ context.Context, d client.Delivery) error {
		fmt.Printf("attempt %d for %s\n", d.DeliveryCount, d.Value)
		switch {
		case !strings.Contains(string(d.Value), "@"):
			return client.Reject(errors.New("invalid address"))
		case d.DeliveryCount < 3:
			return errors.New("the mail server is busy")
		default:
			return nil
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// attempt 1 for nobody
	// attempt 1 for ada@example.com
	// attempt 2 for ada@example.com
	// attempt 3 for ada@example.com
}
