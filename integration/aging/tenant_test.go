package aging

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// hostTenant creates, uses and deletes a user, a topic, a queue and a mirror. Their names are never used again, except
// for the user's, because the cluster remembers more deleted users than a run has rounds. The tenant abandons its
// producers, transactional ids and consumer groups, as applications do, so the cluster must expire them.
func (w *workload) hostTenant(ctx context.Context, name string) {
	const user = "tenant"
	acl := client.ACL{User: user, ResourceType: "topic", Name: name, Operation: "all"}
	w.must(w.admin.CreateUser(ctx, user, false))
	token, _, err := w.admin.CreateToken(ctx, user, name, time.Hour)
	w.must(err)
	w.must(w.admin.AddACLs(ctx, acl))
	w.must(w.admin.SetQuotas(ctx, client.Quota{User: user, Kind: "produce-bytes", PerSecond: 1 << 20}))
	w.createTopic(ctx, w.admin, name, nil)
	w.createQueue(ctx, name, name)

	w.useMirror(ctx, name+"-mirrored")
	w.useGoClient(ctx, name, token)
	w.useKafkaClient(ctx, name)

	w.must(w.admin.DeleteQueue(ctx, name))
	w.must(w.admin.DeleteTopic(ctx, name))
	w.must(w.admin.DeleteUser(ctx, user))
}

func (w *workload) useMirror(ctx context.Context, name string) {
	w.createTopic(ctx, w.sourceAdmin, name, nil)
	w.createMirror(ctx, name, name)
	w.copyRecords(ctx, name)
	_, err := w.admin.DeleteMirror(ctx, name, client.MirrorDeletion{DeleteTopics: true})
	w.must(errors.Join(err, w.sourceAdmin.DeleteTopic(ctx, name)))
}

func (w *workload) useGoClient(ctx context.Context, name, token string) {
	c := w.cluster.connect(w.t, name, token)
	defer func() { w.must(c.Close()) }()
	producer := w.newProducer(c)
	w.must(errors.Join(producer.ProduceSync(ctx, records(name)...), producer.Close(ctx)))
	atomic, err := client.NewAtomicProducer(c, client.AtomicProducerConfig{TransactionalID: name, Acks: client.AcksDurable, Partitioner: client.Manual})
	w.must(err)
	w.must(atomic.Produce(ctx, records(name)...))
	w.work(ctx, c, name, 2*partitions)
	// The offsets of the first group go with their topic, and those of the second must expire.
	for _, topic := range []string{name, eventsTopic} {
		consumer := w.newConsumer(c, name+"-reads-"+topic, topic)
		w.poll(ctx, consumer)
		w.must(consumer.Close(ctx))
	}
}

// useKafkaClient aborts one transaction, and commits another with the offsets of a classic group. The member does not
// leave the group.
func (w *workload) useKafkaClient(ctx context.Context, topic string) {
	c := kafka.NewClient(kafka.Config{
		Dial: w.cluster.dial, Brokers: w.cluster.kafka, Rand: rand.New(rand.NewPCG(uint64(w.rounds), 0)),
		Logf: func(string, ...any) {}, OnError: func(history.Partition, error) {},
	})
	defer c.Close(ctx)
	member := kafka.NewMember(c, topic+"-kafka", eventsTopic, partitions)
	// On a slow machine, the short session or the transactional id can expire between two requests.
	w.must(retry(ctx, func(ctx context.Context) error {
		producer := kafka.NewProducer(c, kafka.V2, topic+"-kafka", time.Minute)
		_, err := member.Join(ctx)
		err = errors.Join(err, producer.Init(ctx))
		for _, commit := range []bool{false, true} {
			_, sendErr := producer.Send(ctx, history.Write{Partition: history.Partition{Topic: topic}, Value: topic})
			err = errors.Join(err, sendErr, producer.SendOffsets(ctx, member, map[int32]int64{0: 0}), producer.End(ctx, commit))
		}
		return err
	}))
}
