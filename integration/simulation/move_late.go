package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// lateRequest is a request that is stuck in the network; see isDisturbable.
type lateRequest struct {
	request proto.Message
	// The request arrives at due, or when the nodes have logged a number of further steps, whichever happens first. The
	// steps let it arrive in the middle of a later move.
	due   time.Time
	steps int
}

var errConnectionLost = reason.New(reason.OutcomeUnknown, "the simulation has dropped the connection")

// intercept disturbs the requests that the source of a move sends to other nodes. It slows a request down, which keeps
// the fence up for longer, or it reports an unknown outcome and delivers the request later, for the first or the second
// time.
func (m *mover) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if from, _ := peer.FromContext(ctx); !isDisturbable(req) || strings.HasPrefix(from.Addr.String(), cluster.ClientIP(moverHost)+":") {
		return handler(ctx, req)
	}
	m.mu.Lock()
	disturbed, fate, fraction := m.random.Float64() < m.plan.Disturbed && !m.stop.Load(), m.random.IntN(3), m.random.Float64()
	if disturbed && fate > 0 {
		m.late = append(m.late, &lateRequest{proto.Clone(req.(proto.Message)), time.Now().Add(3 * time.Second), 1 + m.random.IntN(20)})
	}
	outage := m.outage
	m.mu.Unlock()
	switch {
	case outage:
	case !disturbed:
		return handler(ctx, req)
	case fate == 0: // most delays are short, but some outlast the time for which a shard holds a write
		delay := time.Duration(fraction * fraction * fraction * float64(1500*time.Millisecond))
		m.trace.Event("network", "a %T is delayed by %s", req, delay)
		if err := pause.For(ctx, delay); err != nil {
			return nil, err
		}
		return handler(ctx, req)
	case fate == 1:
		_, err := handler(ctx, req)
		m.trace.Event("network", "the response to a %T is lost: %v", req, err)
	default:
		m.trace.Event("network", "a %T is stuck", req)
	}
	return nil, errConnectionLost
}

// outlastFence makes all requests of moves fail from the next fence on, until that move is closed. The source must close it
// by itself, unless it shares its node with the destination or the operator cancels the move first.
func (m *mover) outlastFence(ctx context.Context) error {
	id, ok := m.awaitStep(ctx, fenceStep)
	if !ok {
		return nil
	}
	m.setOutage(true)
	defer m.setOutage(false)
	ctx, cancel := context.WithTimeout(ctx, fenceLimit)
	defer cancel()
	return retry(ctx, func(context.Context) error {
		if !m.c.Metadata().MoveClosed(id) {
			return fmt.Errorf("move %d is still open %s after its fence", id, fenceLimit)
		}
		return nil
	})
}

func (m *mover) setOutage(on bool) {
	m.trace.Event("network", "the requests of moves fail: %t", on)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outage = on
}

// isDisturbable reports whether a request hands over or finishes a move, commits mirrored segments, or saves the start
// offsets of a queue.
func isDisturbable(req any) bool {
	switch req := req.(type) {
	case *nodev1.HandOverRequest:
		return true
	case *nodev1.ProposeMetadataRequest:
		return lateEvent(req) != ""
	default:
		return false
	}
}

// lateEvent returns the event under which Coverage counts the late arrival of a proposal, or "" if it is never late.
func lateEvent(req *nodev1.ProposeMetadataRequest) string {
	var cmd metav1.Command
	switch err := proto.Unmarshal(req.GetCommand(), &cmd); {
	case err == nil && cmd.GetFinishMove() != nil:
		return lateFinishes
	case err == nil && slices.ContainsFunc(cmd.GetCommitSegments().GetSegments(), (*metav1.SegmentEntry).GetMirrored):
		return lateSegments
	case err == nil && cmd.GetSaveShareOffsets() != nil:
		return lateSaves
	default:
		return ""
	}
}

// deliverLateRequests delivers the stuck requests when they are due, and the remaining ones when the workload stops.
func (m *mover) deliverLateRequests(ctx context.Context) {
	var deliveries sync.WaitGroup
	defer deliveries.Wait()
	for last := false; !last && ctx.Err() == nil; {
		select {
		case <-m.stepped:
		case <-time.After(pollInterval):
		}
		last = m.stop.Load()
		m.mu.Lock()
		m.late = slices.DeleteFunc(m.late, func(l *lateRequest) bool {
			due := last || l.steps <= 0 || time.Now().After(l.due)
			if due {
				deliveries.Go(func() { m.deliver(ctx, l.request) })
			}
			return due
		})
		m.mu.Unlock()
	}
}

// deliver sends a request to the current leader, as a sender does that has been paused for a long time.
func (m *mover) deliver(ctx context.Context, request proto.Message) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	var err error
	switch req := request.(type) {
	case *nodev1.HandOverRequest:
		m.count(lateHandOvers)
		_, err = m.peer.Clients[max(m.leaderOf(req.GetShard()), 0)].HandOver(ctx, req)
	case *nodev1.ProposeMetadataRequest:
		m.count(lateEvent(req))
		_, err = m.peer.Clients[m.metadataLeader.Load()].ProposeMetadata(ctx, req)
	}
	m.trace.Event("network", "a late %T has arrived: %v", request, err)
}
