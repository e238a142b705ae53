package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// startCluster starts an in-memory cluster whose topic "events" holds the records "one", "two" and "three". A real
// application would use the addresses of its own nodes.
func startCluster() (addrs []string, stop func()) {
	node, stop := clienttest.Run()
	c, err := client.New(client.Config{Addrs: []string{node.Addr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if _, err := client.NewAdmin(c).CreateTopic(context.Background(), "events", 1, nil); err != nil {
		log.Fatal(err)
	}
	p, err := client.NewProducer(c, client.ProducerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	for _, v := range []string{"one", "two", "three"} {
		if err := p.ProduceSync(context.Background(), &client.Record{Topic: "events", Value: []byte(v)}); err != nil {
			log.Fatal(err)
		}
	}
	if err := p.Close(context.Background()); err != nil {
		log.Fatal(err)
	}
	return []string{node.Addr()}, stop
}

// This example produces records asynchronously and waits for all of them in Close.
func ExampleProducer() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := client.NewProducer(c, client.ProducerConfig{Compression: client.CompressionZstd})
	if err != nil {
		log.Fatal(err)
	}
	for i := range 3 {
		r := &client.Record{Topic: "events", Key: []byte("user-7"), Value: fmt.Append(nil, "click ", i)}
		err := p.Produce(ctx, r, func(r *client.Record, err error) {
			if err != nil {
				log.Printf("%s was not written: %v", r.Value, err)
				return
			}
			fmt.Printf("%s is at offset %d\n", r.Value, r.Offset)
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	if err := p.Close(ctx); err != nil { // Close flushes the buffered records
		log.Fatal(err)
	}
	// Output:
	// click 0 is at offset 3
	// click 1 is at offset 4
	// click 2 is at offset 5
}

// This example produces one record and waits until a majority of the replicas has it on disk.
func ExampleProducer_ProduceSync() {
	addrs, stop := startCluster()
	defer stop()
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := client.NewProducer(c, client.ProducerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close(context.Background())

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	r := &client.Record{Topic: "events", Value: []byte("signed in")}
	if err := p.ProduceSync(ctx, r); err != nil {
		log.Fatal(err)
	}
	fmt.Println(r.Topic, r.Partition, r.Offset)
	// Output: events 0 3
}

// This example reads a topic as a member of a consumer group until it is interrupted.
func ExampleConsumer() {
	addrs, stop := startCluster()
	defer stop()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()

	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	r, err := client.NewConsumer(c, client.ConsumerConfig{Group: "billing", Topics: []string{"events"}})
	if err != nil {
		log.Fatal(err)
	}
	for {
		records, err := r.Poll(ctx) // marks the records of the previous Poll as processed
		if errors.Is(err, context.Canceled) {
			break
		}
		if err != nil {
			log.Print(err) // Poll can be called again after an error
			continue
		}
		for _, rec := range records {
			fmt.Printf("%s/%d@%d: %s\n", rec.Topic, rec.Partition, rec.Offset, rec.Value)
		}
		if records[len(records)-1].Offset == 2 {
			cancel() // end the example
		}
	}
	// The loop ends only between two batches of records, so those of the last Poll are processed too.
	if err := errors.Join(r.Commit(context.Background()), r.Close(context.Background())); err != nil {
		log.Fatal(err)
	}
	// Output:
	// events/0@0: one
	// events/0@1: two
	// events/0@2: three
}

// This example commits a record as soon as it is processed, instead of relying on automatic commits.
func ExampleConsumer_CommitRecords() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	r, err := client.NewConsumer(c, client.ConsumerConfig{Group: "billing", Topics: []string{"events"}, ManualCommit: true})
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close(ctx)

	records, err := r.Poll(ctx)
	if err != nil {
		log.Fatal(err)
	}
	switch err := r.CommitRecords(ctx, records[0]); {
	case errors.Is(err, client.ErrNotOwned):
		// The partition was reassigned, and its new owner will process the record again.
	case err != nil:
		log.Fatal(err)
	}
	committed, err := r.Committed(ctx, client.TopicPartition{Topic: "events", Partition: 0})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(committed)
	// Output: map[events/0:{1 }]
}

// This example reports the lag of a consumer group.
func ExampleAdmin() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	a := client.NewAdmin(c)
	if err := a.CommitOffsets(ctx, "billing", "events", map[int32]client.Committed{0: {Offset: 1}}); err != nil {
		log.Fatal(err)
	}
	g, err := a.DescribeGroup(ctx, "billing")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(g.Name, g.State, g.Lag())
	// Output: billing empty 2
}

// This example appends a value unless the partition already has it, even if other writers do the same.
func ExampleClient_ProduceConditional() {
	addrs, stop := startCluster()
	defer stop()
	ctx := context.Background()
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	reserve := func(seat string) (reserved bool, err error) {
		taken := false
		for end := int64(0); ; {
			end, err = c.ReadToEnd(ctx, client.TopicPartition{Topic: "events"}, end, func(r client.Record) error {
				taken = taken || string(r.Value) == seat
				return nil
			})
			if err != nil || taken {
				return false, err
			}
			_, err = c.ProduceConditional(ctx, client.ConditionalWrite{
				Topic: "events", ExpectedOffset: end, Records: []*client.Record{{Value: []byte(seat)}},
			})
			if !errors.Is(err, client.ErrOffsetConflict) {
				return err == nil, err
			}
		}
	}
	fmt.Println(reserve("12A"))
	fmt.Println(reserve("12A"))
	// Output:
	// true <nil>
	// false <nil>
}
