package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/streamhouse/streamhouse/client"
)

// This example copies records to another topic in upper case. Each input has exactly one output, even if the process
// crashes.
func ExampleTransactor() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if _, err := client.NewAdmin(c).CreateTopic(ctx, "loud-events", 1, nil); err != nil {
		log.Fatal(err)
	}
	t, err := client.NewTransactor(c, client.ConsumerConfig{Group: "shouters", Topics: []string{"events"}})
	if err != nil {
		log.Fatal(err)
	}
	for total := 0; total < 3; {
		copied := 0
		err := t.Transact(ctx, func(in []client.Record, out *client.Output) error {
			for _, r := range in {
				out.Add(client.Record{Topic: "loud-events", Key: r.Key, Value: bytes.ToUpper(r.Value)})
			}
			copied = len(in) // the function may run again, so it does not change the total itself
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
		total += copied
	}
	if err := t.Close(ctx); err != nil {
		log.Fatal(err)
	}
	offsets, err := client.NewAdmin(c).CommittedOffsets(ctx, "shouters", "events")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the group continues at offset", offsets[0].Offset)
	// Output: the group continues at offset 3
}

// This example writes two records, of which consumers see both or neither.
func ExampleAtomicProducer() {
	addrs, stop := startCluster()
	defer stop()

	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := client.NewAtomicProducer(c, client.AtomicProducerConfig{TransactionalID: "transfers-1"})
	if err != nil {
		log.Fatal(err)
	}
	err = p.Produce(context.Background(),
		&client.Record{Topic: "events", Key: []byte("alice"), Value: []byte("-10")},
		&client.Record{Topic: "events", Key: []byte("bob"), Value: []byte("+10")})
	committed := err == nil
	if errors.Is(err, client.ErrOutcomeUnknown) {
		committed, err = p.Settle(context.Background(), err)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("committed:", committed)
	// Output: committed: true
}
