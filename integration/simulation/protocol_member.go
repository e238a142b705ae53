package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	memberSession   = 1500 * time.Millisecond
	memberRebalance = 3 * time.Second
	// memberRequestTimeout outlasts a rebalance and a node's attempt to forward a request, as in real clients.
	memberRequestTimeout = 5 * time.Second
	// memberPoll is the average time between the polls of a member.
	memberPoll = 100 * time.Millisecond
	// firstMemberHost is the lowest host number of the native members, each of which has a host of its own.
	firstMemberHost = 100
)

// groupMember is an application that is a member of the mixed group. It is not safe for concurrent use.
type groupMember interface {
	// poll does one round of the application's work. An error ends the application.
	poll(ctx context.Context) error
	// stall stops the member for some time. If heartbeats is set, only the application stops, and not its client.
	stall(ctx context.Context, d time.Duration, heartbeats bool) error
	// crash makes the member fall silent. The returned function lets it send a last commit, and frees its resources.
	crash() (lastCommit func(context.Context))
	// close commits and leaves the group.
	close(ctx context.Context)
}

// newMember returns a member that joins the group at its first poll.
func (x *protocolRun) newMember(kind memberKind, instanceID string, r *rand.Rand) (groupMember, *claim, error) {
	number := int(x.members.Add(1))
	c := &claim{x: x, name: fmt.Sprint(kind, number), kind: kind}
	x.trace.Event(c.name, "starts with the instance id %q", instanceID)
	if kind == nativeMember {
		m, err := newNativeGroupMember(c, instanceID, firstMemberHost+number%150)
		return m, c, err
	}
	clientConfig := x.kafkaConfig(c.name, r)
	clientConfig.RequestTimeout = memberRequestTimeout
	m := &kafkaGroupMember{claim: c, r: r, client: kafka.NewClient(clientConfig)}
	cfg := kafka.MemberConfig{
		Group: mixedGroup, Topic: sharedTopic, TopicID: x.topicID, Partitions: sharedPartitions, InstanceID: instanceID, Owner: c,
		SessionTimeout: memberSession, RebalanceTimeout: memberRebalance,
		Disturbed: func() bool { return r.Float64() < x.plan.Lossy && !x.calm.Load() },
	}
	if kind == consumerMember {
		m.GroupMember = kafka.NewConsumerMember(m.client, cfg, c.name)
	} else {
		m.GroupMember = kafka.NewClassicMember(m.client, cfg, x.plan.assignors(kind)...)
	}
	return m, c, nil
}

// kafkaGroupMember is a groupMember with a Kafka client.
type kafkaGroupMember struct {
	kafka.GroupMember

	claim  *claim
	client *kafka.Client
	r      *rand.Rand
}

// commit returns only the errors that an application cannot expect during a rebalance.
func (m *kafkaGroupMember) commit(ctx context.Context) error {
	err := m.claim.commit(func(metadata map[int32]string) error { return m.Commit(ctx, metadata) })
	code, _ := errors.AsType[*kerr.Error](err)
	expected := []*kerr.Error{
		kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.StaleMemberEpoch, kerr.GroupIDNotFound,
	}
	if code == nil || code.Retriable || slices.Contains(expected, code) {
		return nil
	}
	return err
}

func (m *kafkaGroupMember) poll(ctx context.Context) error {
	if m.Rebalancing() || m.r.IntN(3) == 0 {
		if err := m.commit(ctx); err != nil {
			return err
		}
	}
	if !m.Rebalancing() {
		return m.Heartbeat(ctx)
	}
	if x := m.claim.x; m.claim.kind.isClassic() {
		announce(x.rejoining)
		x.classicJoins.Add(1)
		defer x.classicJoins.Add(-1)
	}
	return m.Rebalance(ctx)
}

func (m *kafkaGroupMember) stall(ctx context.Context, d time.Duration, heartbeats bool) (err error) {
	for end := time.Now().Add(d); err == nil && time.Now().Before(end); {
		if err = pause.For(ctx, 2*memberPoll); err == nil && heartbeats {
			err = m.Heartbeat(ctx)
		}
	}
	return err
}

func (m *kafkaGroupMember) crash() func(context.Context) {
	return func(ctx context.Context) {
		_ = m.commit(ctx) // the claim records the outcome
		m.client.Close(ctx)
	}
}

func (m *kafkaGroupMember) close(ctx context.Context) {
	_ = m.commit(ctx) // the claim records the outcome
	m.Leave(ctx)
	m.client.Close(ctx)
}

// nativeGroupMember is a groupMember with the Go client. That client drops its partitions before its session can
// expire, so its claim needs no renewals.
type nativeGroupMember struct {
	claim    *claim
	ip       string
	client   *client.Client
	consumer *client.Consumer
}

func newNativeGroupMember(c *claim, instanceID string, host int) (_ *nativeGroupMember, err error) {
	m := &nativeGroupMember{claim: c, ip: cluster.ClientIP(host)}
	m.client, err = c.x.c.Client(host, history.MembershipLossLogger(func() { c.Lose(errors.New("the client has lost its membership")) }))
	if err != nil {
		return nil, err
	}
	numbers := func(tps []client.TopicPartition) (list []int32) {
		for _, tp := range tps {
			list = append(list, tp.Partition)
		}
		return list
	}
	release := func(_ context.Context, tps []client.TopicPartition) {
		c.Own(slices.DeleteFunc(c.held(), func(p int32) bool { return slices.Contains(numbers(tps), p) }))
	}
	m.consumer, err = client.NewConsumer(m.client, client.ConsumerConfig{
		Group: mixedGroup, Topics: []string{sharedTopic}, InstanceID: instanceID, ManualCommit: true, SessionTimeout: memberSession,
		OnAssigned: func(_ context.Context, tps []client.TopicPartition) { c.Own(append(c.held(), numbers(tps)...)) },
		OnRevoked:  release, OnLost: release,
	})
	if err != nil {
		return nil, errors.Join(err, m.client.Close())
	}
	return m, nil
}

func (m *nativeGroupMember) commit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, memberSession)
	defer cancel()
	_ = m.claim.commit(func(metadata map[int32]string) error { // the claim records the outcome
		offsets := make(map[client.TopicPartition]client.Committed)
		for p, mark := range metadata {
			offsets[client.TopicPartition{Topic: sharedTopic, Partition: p}] = client.Committed{Metadata: mark}
		}
		return m.consumer.CommitOffsets(ctx, offsets)
	})
}

func (m *nativeGroupMember) poll(ctx context.Context) error {
	m.commit(ctx)
	ctx, cancel := context.WithTimeout(ctx, memberPoll)
	defer cancel()
	if _, err := m.consumer.Poll(ctx); !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrInstanceInUse) {
		return err
	}
	return nil
}

func (m *nativeGroupMember) stall(ctx context.Context, d time.Duration, heartbeats bool) error {
	if !heartbeats {
		net := m.claim.x.c.Net
		net.PowerOff(m.ip)
		defer net.PowerOn(m.ip)
	}
	return pause.For(ctx, d)
}

// crash never lets the member commit, because the client would rejoin as soon as it could reach a node.
func (m *nativeGroupMember) crash() func(context.Context) {
	net := m.claim.x.c.Net
	net.PowerOff(m.ip)
	return func(ctx context.Context) {
		_ = pause.For(ctx, memberSession) // the client ends the claim
		m.close(ctx)
		net.PowerOn(m.ip)
	}
}

func (m *nativeGroupMember) close(ctx context.Context) {
	m.commit(ctx)
	ctx, cancel := context.WithTimeout(ctx, memberSession)
	defer cancel()
	if err := errors.Join(m.consumer.Close(ctx), m.client.Close()); err != nil {
		m.claim.x.trace.Event(m.claim.name, "close: %v", err)
	}
	m.claim.Own(nil)
}
