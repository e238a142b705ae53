package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/pause"
)

var errLost = errors.New("the request or its response was lost")

// GroupMember is a member of a consumer group in either protocol. Its methods make one attempt, and the caller decides
// how much time passes between them. It is not safe for concurrent use.
//
// Heartbeat and Rebalance return only the errors at which the Java client would stop.
type GroupMember interface {
	// Heartbeat does the work of a client's background thread, which continues while the application is busy.
	Heartbeat(ctx context.Context) error
	// Rebalancing reports whether Rebalance has work to do. An application commits its offsets first.
	Rebalancing() bool
	// Rebalance does the work of the application's thread: it revokes partitions, and tells the coordinator.
	Rebalance(ctx context.Context) error
	// Commit commits the offset 0 with the given metadata for each partition.
	Commit(ctx context.Context, metadata map[int32]string) error
	// Leave revokes all partitions, and leaves the group as a client does when it is closed.
	Leave(ctx context.Context)
}

// Owner learns what a GroupMember believes. The member calls it from the goroutine of its own caller.
type Owner interface {
	// Own reports all partitions that the member owns from now on.
	Own(partitions []int32)
	// Lose reports that the member has lost all of its partitions.
	Lose(cause error)
	// Renew reports the earliest time at which the coordinator may remove the member because of a timeout.
	Renew(until time.Time)
}

// MemberConfig configures a GroupMember.
type MemberConfig struct {
	Group, Topic string
	TopicID      [16]byte
	Partitions   int32
	// InstanceID makes the member static.
	InstanceID string
	// In the consumer protocol, SessionTimeout must be the one that ConfigureSessions has set.
	SessionTimeout, RebalanceTimeout time.Duration
	Owner                            Owner
	// Disturbed reports whether the next request, or its response, is lost or delayed.
	Disturbed func() bool
}

// membership is the state that both protocols have in common.
type membership struct {
	*Client
	MemberConfig

	id string
	// epoch is the generation in the classic protocol.
	epoch int32
	// owned holds the partitions that the member consumes, and assigned those that it may keep.
	owned, assigned []int32
	// settled is the last time at which the coordinator certainly did not wait for the member to rejoin or to revoke.
	settled time.Time
}

func (m *membership) instanceID() *string {
	if m.InstanceID == "" {
		return nil
	}
	return &m.InstanceID
}

func (m *membership) own(partitions []int32) {
	m.owned = partitions
	m.Owner.Own(partitions)
}

// accept applies an assignment. The member starts on its new partitions, and keeps the others until it revokes them.
func (m *membership) accept(assigned []int32) {
	m.assigned = slices.Sorted(slices.Values(assigned))
	m.own(slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.owned, assigned)))))
}

func (m *membership) revoking() bool { return len(m.owned) > len(m.assigned) }

func (m *membership) lose(cause error) {
	m.owned, m.assigned = nil, nil
	m.Owner.Lose(cause)
}

// renew is called when the coordinator has extended the session for a request that was sent at the given time.
func (m *membership) renew(sent time.Time) {
	m.Owner.Renew(slices.MinFunc([]time.Time{sent.Add(m.SessionTimeout), m.settled.Add(m.RebalanceTimeout)}, time.Time.Compare))
}

// attempt sends a request to the coordinator once. code returns the error code of a response.
//
// A disturbed request never overtakes a later one of its member, because neither protocol tolerates that.
func attempt[R kmsg.Response](ctx context.Context, m *membership, req kmsg.Request, code func(R) int16) (resp R, err error) {
	route := coordinator{groupCoordinator, m.Group}
	addr, err := m.resolve(ctx, route)
	if err != nil {
		return resp, err
	}
	const intact, lostRequest, lostResponse, slowRequest, slowResponse = 0, 1, 2, 3, 4
	fate, delay := intact, time.Duration(m.cfg.Rand.Int64N(int64(m.SessionTimeout/3)))
	if m.Disturbed() {
		fate = 1 + m.cfg.Rand.IntN(slowResponse)
	}
	if fate == slowRequest {
		_ = pause.For(ctx, delay) // send fails if ctx is done
	}
	var raw kmsg.Response
	if fate != lostRequest {
		raw, err = m.send(ctx, addr, req)
	}
	switch {
	case err != nil:
	case fate == lostRequest, fate == lostResponse:
		err = errLost
	default:
		if fate == slowResponse {
			_ = pause.For(ctx, delay)
		}
		resp = raw.(R)
		err = kerr.ErrorForCode(code(resp))
	}
	if err != nil {
		m.cfg.Logf("%s to %s in epoch %d: %v", kmsg.NameForKey(req.Key()), addr, m.epoch, err)
		if retriable(err) {
			delete(m.routes, route)
		}
	}
	return resp, err
}

// fatal returns an error unless a client retries it.
func fatal(err error) error {
	if err == nil || retriable(err) {
		return nil
	}
	return err
}

func (m *membership) commit(ctx context.Context, version int16, metadata map[int32]string) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: m.Topic}
	for _, p := range slices.Sorted(maps.Keys(metadata)) {
		topic.Partitions = append(topic.Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: p, LeaderEpoch: -1, Metadata: new(metadata[p])})
	}
	_, err := attempt(ctx, m, &kmsg.OffsetCommitRequest{
		Version: version, Group: m.Group, Generation: m.epoch, MemberID: m.id, InstanceID: m.instanceID(),
		Topics: []kmsg.OffsetCommitRequestTopic{topic},
	}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

// ConfigureSessions sets the session timeout of a group's members in the consumer protocol.
func (c *Client) ConfigureSessions(ctx context.Context, group string, timeout time.Duration) error {
	_, err := call(ctx, c, coordinator{groupCoordinator, group}, &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.session.timeout.ms", Value: new(strconv.FormatInt(timeout.Milliseconds(), 10))},
			},
		}},
	}, func(r *kmsg.IncrementalAlterConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	if err != nil {
		return fmt.Errorf("configure group %s: %w", group, err)
	}
	return nil
}
