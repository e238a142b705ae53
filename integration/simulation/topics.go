package simulation

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// topicNames is the number of distinct topic names that changeTopics uses.
const topicNames = 3

// changeTopics randomly creates, deletes and describes topics through one node.
func (s *sim) changeTopics(ctx context.Context, nc *nodeClient, host int) {
	r := s.rand(uint64(host))
	for !s.stopping(ctx) {
		name := s.inEpoch(fmt.Sprintf("x%d", r.IntN(topicNames)))
		reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		switch r.IntN(4) {
		case 0:
			s.createTopic(reqCtx, nc, name)
		case 1:
			s.deleteTopic(reqCtx, nc, name)
		default:
			s.getTopic(reqCtx, nc, name)
		}
		cancel()
		_ = pause.For(ctx, time.Duration(50+r.IntN(700))*time.Millisecond)
	}
}

func formatTopicID(uuid []byte) string { return fmt.Sprintf("%x", uuid) }

func (s *sim) createTopic(ctx context.Context, nc *nodeClient, name string) {
	op := s.h.CreateTopic(nc.node, name)
	resp, err := nc.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: name, Partitions: 1})
	switch status.Code(err) {
	case codes.OK:
		op.OK(formatTopicID(resp.GetTopic().GetUuid()))
	case codes.AlreadyExists:
		op.Exists()
	default:
		op.Unknown(err)
	}
}

func (s *sim) deleteTopic(ctx context.Context, nc *nodeClient, name string) {
	op := s.h.DeleteTopic(nc.node, name)
	_, err := nc.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: name})
	switch status.Code(err) {
	case codes.OK:
		op.OK("")
	case codes.NotFound:
		op.NotFound()
	default:
		op.Unknown(err)
	}
}

func (s *sim) getTopic(ctx context.Context, nc *nodeClient, name string) {
	op := s.h.GetTopic(nc.node, name)
	resp, err := nc.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: name})
	switch status.Code(err) {
	case codes.OK:
		op.OK(formatTopicID(resp.GetTopic().GetUuid()))
	case codes.NotFound:
		op.NotFound()
	default:
		op.Fail(err)
	}
}
