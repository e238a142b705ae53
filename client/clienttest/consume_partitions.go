package clienttest

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

const (
	minHeartbeatInterval = 125 * time.Millisecond
	defaultResponseBytes = 1 << 20
	// unlimited is the credit without a window. It leaves room for any credit that a client adds.
	unlimited = math.MaxInt64 / 2
)

type partitionsServer = grpc.BidiStreamingServer[streamhousev1.ConsumePartitionsRequest, streamhousev1.ConsumePartitionsResponse]

// partitionStream is the state of one call of ConsumePartitions. Only the goroutine of that call uses it.
type partitionStream struct {
	n           *Node
	server      partitionsServer
	options     *streamhousev1.ConsumePartitionsOptions
	credit      int64
	cursors     map[uint64]*cursor // the open cursors, by ID
	byPartition map[topicPartition]*cursor
	// due has the cursors to read now, in turn. The others wait for readInterval, for credit, or to be resumed.
	due []*cursor
}

type cursor struct {
	*streamhousev1.Cursor // Offset is the current position.

	credit                 int64
	due, paused, responded bool
}

// ConsumePartitions follows many partitions in one stream. The Before hook receives the method name "ConsumePartitions"
// at the start of the stream, and "Consume" for each read.
func (n *Node) ConsumePartitions(server partitionsServer) error {
	if n.Legacy.Load() {
		return n.UnimplementedStreamHouseServiceServer.ConsumePartitions(server)
	}
	if err := n.beginRequestAndLock("ConsumePartitions"); err != nil {
		return err
	}
	n.c.mu.Unlock()
	first, err := server.Recv()
	if errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}
	s := &partitionStream{
		n: n, server: server, options: first.GetOptions(), credit: cmp.Or(first.GetOptions().GetWindowBytes(), unlimited),
		cursors: make(map[uint64]*cursor), byPartition: make(map[topicPartition]*cursor),
	}
	first.Options = nil
	if err := s.apply(first); err != nil {
		return err
	}
	return s.serve()
}

func (s *partitionStream) serve() error {
	ctx := s.server.Context()
	requests := make(chan *streamhousev1.ConsumePartitionsRequest)
	go func() { // Only the return of the handler interrupts Recv, so the handler cannot wait for this goroutine.
		for req, err := s.server.Recv(); err == nil; req, err = s.server.Recv() {
			select {
			case requests <- req:
			case <-ctx.Done():
			}
		}
	}()
	var err error
	var heartbeats <-chan time.Time
	if interval := s.options.GetHeartbeatInterval(); interval != nil {
		heartbeats, err = time.Tick(max(interval.AsDuration(), minHeartbeatInterval)), s.sendHeartbeat()
	}
	rereads, now := time.Tick(readInterval), make(chan struct{})
	close(now)
	for err == nil {
		var read <-chan struct{}
		if len(s.due) > 0 && s.credit > 0 {
			read = now
		}
		select {
		case <-read:
			err = s.readNext()
		case req := <-requests:
			err = s.apply(req)
		case <-rereads:
			for _, c := range s.cursors {
				s.markDue(c)
			}
		case <-heartbeats:
			err = s.sendHeartbeat()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (s *partitionStream) apply(req *streamhousev1.ConsumePartitionsRequest) error {
	if req.GetOptions() != nil {
		return invalidField("options", "only the first request may have them")
	}
	for _, id := range req.GetClose() {
		s.close(s.cursors[id])
	}
	for _, open := range req.GetOpen() {
		if open.GetId() == 0 || s.cursors[open.GetId()] != nil {
			return invalidField("open", "the ID must not be 0 or that of an open cursor")
		}
		tp, c := topicPartition{open.GetTopic(), open.GetPartition()}, &cursor{Cursor: open, credit: cmp.Or(open.GetWindowBytes(), unlimited)}
		s.close(s.byPartition[tp])
		s.cursors[c.GetId()], s.byPartition[tp] = c, c
		s.markDue(c)
	}
	for _, id := range req.GetPause() {
		s.change(id, func(c *cursor) { c.paused = true })
	}
	for _, id := range req.GetResume() {
		s.change(id, func(c *cursor) { c.paused = false })
	}
	s.credit += req.GetCreditBytes()
	for _, credit := range req.GetCursorCredits() {
		s.change(credit.GetId(), func(c *cursor) { c.credit += credit.GetBytes() })
	}
	return nil
}

// change calls apply for a cursor, if it is open.
func (s *partitionStream) change(id uint64, apply func(*cursor)) {
	if c := s.cursors[id]; c != nil {
		apply(c)
		s.markDue(c)
	}
}

// close closes c, which may be nil.
func (s *partitionStream) close(c *cursor) {
	if c != nil {
		delete(s.cursors, c.GetId())
		delete(s.byPartition, topicPartition{c.GetTopic(), c.GetPartition()})
	}
}

func (s *partitionStream) markDue(c *cursor) {
	if !c.due {
		c.due, s.due = true, append(s.due, c)
	}
}

// readNext reads the cursor whose turn it is, and sends its response if it has one.
func (s *partitionStream) readNext() error {
	c := s.due[0]
	c.due, s.due = false, s.due[1:]
	if s.cursors[c.GetId()] != c || c.paused || c.credit <= 0 {
		return nil
	}
	res := &streamhousev1.ConsumePartitionsResponse{CursorId: c.GetId(), Topic: c.GetTopic(), Partition: c.GetPartition()}
	switch err := s.read(c, res); {
	case err != nil:
		s.close(c)
		res.Error = errorProto(err)
	case res.GetNextOffset() > c.GetOffset():
		s.markDue(c)
	case c.responded:
		return nil
	}
	c.Offset, c.responded = res.GetNextOffset(), true
	s.credit, c.credit = s.credit-res.GetUsedBytes(), c.credit-res.GetUsedBytes()
	return s.server.Send(res)
}

// read adds the next records of c to res.
func (s *partitionStream) read(c *cursor, res *streamhousev1.ConsumePartitionsResponse) error {
	got, err := s.n.read(&streamhousev1.ConsumeRequest{
		Topic: c.GetTopic(), Partition: c.GetPartition(), Offset: c.GetOffset(), MaxBytes: cmp.Or(c.GetMaxBytes(), defaultResponseBytes),
	})
	s.n.c.mu.Lock() // The check follows the read, because the topic may be recreated while the hook runs.
	err = cmp.Or(s.n.c.checkIDLocked(c.GetTopic(), c.GetPartition(), c.GetPartitionId()), err)
	s.n.c.mu.Unlock()
	if err != nil {
		return err
	}
	res.NextOffset, res.HighWatermark, res.LogStartOffset = got.GetNextOffset(), got.GetHighWatermark(), got.GetLogStartOffset()
	res.LastStableOffset, res.LogEndOffset = got.GetHighWatermark(), got.GetHighWatermark()
	switch {
	case len(got.GetRecords()) == 0:
	case s.options.GetRecordBatches():
		res.RecordBatches, err = encodeBatch(got.GetRecords())
		res.UsedBytes = int64(len(res.GetRecordBatches()))
	default:
		res.Records, res.UsedBytes = got.GetRecords(), int64(proto.Size(got))
	}
	return err
}

// errorProto converts an error from [Error], [StreamError] or any other source.
func errorProto(err error) *streamhousev1.Error {
	if e, ok := errors.AsType[*streamError](err); ok {
		return e.proto
	}
	st := status.Convert(err)
	info, reason := streamhousev1.FindErrorInfo(st)
	return &streamhousev1.Error{Code: int32(st.Code()), Reason: reason, Message: st.Message(), Metadata: info.GetMetadata()}
}

func (s *partitionStream) sendHeartbeat() error {
	c, led := s.n.c, make(map[uint32]bool)
	c.mu.Lock()
	id := s.n.idLocked()
	for _, t := range c.topics {
		for _, p := range t.info.GetPartitions() {
			if p.GetLeader() == id {
				led[p.GetShard()] = true
			}
		}
	}
	c.mu.Unlock()
	heartbeat := &streamhousev1.StreamHeartbeat{LedShards: slices.Sorted(maps.Keys(led)), Unfit: s.n.Unfit.Load()}
	return s.server.Send(&streamhousev1.ConsumePartitionsResponse{Heartbeat: heartbeat})
}
