package sourcetest

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/storage/record"
)

// Log holds the batches of a partition.
type Log struct {
	Batches    []record.Batch
	Aborted    []record.AbortedRange
	Start, End int64
	// Unreplicated is how far the high watermark is below End.
	Unreplicated int64
	LeaderEpoch  int32
	// ErrorCode fails every fetch.
	ErrorCode int16
}

// Append appends a copy of a batch.
func (l *Log) Append(b record.Batch) {
	b = slices.Clone(b)
	b.SetBaseOffset(l.End)
	b.SetLeaderEpoch(l.LeaderEpoch)
	l.Batches, l.End = append(l.Batches, b), b.NextOffset()
}

// Write appends one uncompressed batch, which is transactional unless producerID is negative.
func (l *Log) Write(producerID int64, records ...record.Record) {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: producerID, Transactional: producerID >= 0})
	for _, r := range records {
		builder.Append(r)
	}
	b, err := builder.Build()
	if err != nil {
		panic(err)
	}
	l.Append(b)
}

// Finish appends the marker of a producer's transaction that began at the offset first.
func (l *Log) Finish(producerID, first int64, commit bool) {
	if !commit {
		l.Aborted = append(l.Aborted, record.AbortedRange{ProducerID: producerID, First: first, Last: l.End})
	}
	l.Append(record.NewMarker(producerID, 0, commit, 1))
}

// SkipGap appends an offset gap, as a recovery from the bucket does.
func (l *Log) SkipGap(offsets int64) {
	filler := record.NewGapFiller(l.End, l.End+offsets)
	l.End = filler.BaseOffset()
	l.Append(filler)
}

// Remove removes the batches that begin in a range of offsets, as compaction does.
func (l *Log) Remove(from, to int64) {
	l.Batches = slices.DeleteFunc(l.Batches, func(b record.Batch) bool { return from <= b.BaseOffset() && b.BaseOffset() < to })
}

// Truncate removes the batches from an offset on, and starts a leader epoch, as an unclean election does.
func (l *Log) Truncate(end int64) {
	l.Remove(end, l.End)
	l.Aborted = slices.DeleteFunc(l.Aborted, func(r record.AbortedRange) bool { return r.Last >= end })
	l.End = end
	l.LeaderEpoch++
}

// Read responds to a committed fetch like Apache Kafka, which cuts the last batch at maxBytes. If atLeastOne is set, the
// first batch is complete regardless.
func (l *Log) Read(offset int64, maxBytes int, atLeastOne bool) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	if p.ErrorCode = l.ErrorCode; p.ErrorCode == 0 && (offset < l.Start || offset > l.End) {
		p.ErrorCode = kerr.OffsetOutOfRange.Code
	}
	if p.ErrorCode != 0 {
		return p
	}
	p.LogStartOffset, p.HighWatermark, p.LastStableOffset = l.Start, l.End-l.Unreplicated, l.End-l.Unreplicated
	for _, b := range l.Batches {
		if len(p.RecordBatches) == 0 && b.NextOffset() <= offset || b.BaseOffset() >= p.HighWatermark {
			continue
		}
		if atLeastOne && len(p.RecordBatches) == 0 {
			maxBytes = max(maxBytes, len(b))
		}
		p.RecordBatches = append(p.RecordBatches, b[:min(len(b), max(maxBytes-len(p.RecordBatches), 0))]...)
	}
	for _, r := range l.Aborted {
		if r.Last >= offset {
			p.AbortedTransactions = append(p.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: r.ProducerID, FirstOffset: r.First})
		}
	}
	return p
}

// Logs makes a server respond to fetches, and keeps the server's topics in line with them. It is safe for concurrent use.
type Logs struct {
	server *Server

	mu     sync.Mutex
	topics map[string][]Log
	ids    map[string][16]byte
}

// NewLogs sets the server's handler for Fetch.
func NewLogs(s *Server) *Logs {
	l := &Logs{server: s, topics: make(map[string][]Log), ids: make(map[string][16]byte)}
	s.Handle(kmsg.Fetch, func(req kmsg.Request) kmsg.Response { return l.fetch(req.(*kmsg.FetchRequest)) })
	return l
}

// Create creates or replaces a topic. Its ID may be zero.
func (l *Logs) Create(topic string, id [16]byte, partitions int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.topics[topic], l.ids[topic] = make([]Log, partitions), id
	l.publishLocked(topic)
}

// Edit calls edit with the log of each partition of a topic, in order. Fetches see all changes at once.
func (l *Logs) Edit(topic string, edit func(*Log)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.topics[topic] {
		edit(&l.topics[topic][i])
	}
	l.publishLocked(topic)
}

func (l *Logs) publishLocked(topic string) {
	t := Topic{ID: l.ids[topic]}
	for _, log := range l.topics[topic] {
		end := log.End - log.Unreplicated
		t.Partitions = append(t.Partitions, Partition{LogStart: log.Start, HighWatermark: end, LastStable: end, LeaderEpoch: log.LeaderEpoch})
	}
	l.server.SetTopic(topic, t)
}

func (l *Logs) fetch(req *kmsg.FetchRequest) kmsg.Response {
	l.mu.Lock()
	defer l.mu.Unlock()
	res, bytes := kmsg.NewPtrFetchResponse(), 0
	for _, t := range req.Topics {
		logs := l.topics[t.Topic]
		for name, id := range l.ids {
			if id != [16]byte{} && id == t.TopicID {
				logs = l.topics[name]
			}
		}
		topic := kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			out := kmsg.NewFetchResponseTopicPartition()
			switch {
			case int(p.Partition) >= len(logs):
				out.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case p.CurrentLeaderEpoch >= 0 && p.CurrentLeaderEpoch != logs[p.Partition].LeaderEpoch:
				out.ErrorCode = kerr.FencedLeaderEpoch.Code
			default:
				out = logs[p.Partition].Read(p.FetchOffset, min(int(p.PartitionMaxBytes), int(req.MaxBytes)-bytes), bytes == 0)
			}
			if out.Partition = p.Partition; req.IsolationLevel == 0 {
				out.AbortedTransactions = nil
			}
			bytes += len(out.RecordBatches)
			topic.Partitions = append(topic.Partitions, out)
		}
		res.Topics = append(res.Topics, topic)
	}
	return res
}
