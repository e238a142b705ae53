package harness

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// Ledger tracks which records of a topic were acknowledged, and compares them with the records that nodes serve. It is
// safe for concurrent use.
type Ledger struct {
	Topic string

	mu         sync.Mutex
	acked      map[source][]int64 // guarded by mu; offsets by record number, with notAcked in gaps
	total      int64              // guarded by mu
	lastAck    time.Time          // guarded by mu; time of the latest acknowledgement
	longestGap time.Duration      // guarded by mu; longest time between acknowledgements

	digests         map[string]string // guarded by mu; digests of earlier reads, by partition and end offset
	toleratedValues map[string]bool   // guarded by mu; values passed to IgnoreValue
}

// source identifies the records that one producer writes to one partition. The records are numbered from 0.
type source struct {
	partition int32
	producer  string
}

const notAcked = -1

// NewLedger returns an empty ledger for a topic.
func NewLedger(topic string) *Ledger {
	return &Ledger{
		Topic: topic, acked: make(map[source][]int64), lastAck: time.Now(), digests: make(map[string]string),
		toleratedValues: make(map[string]bool),
	}
}

// value returns the value of a record. The value consists of the producer, partition, record number and size, followed
// by deterministic padding up to that size.
func (s source) value(number int64, size int) []byte {
	b := make([]byte, 0, max(size, 64))
	b = fmt.Appendf(b, "%s/%d/%d/%d/", s.producer, s.partition, number, size)
	for len(b) < size {
		b = append(b, byte('a'+(int64(len(b))+number)%26))
	}
	return b
}

func parseValue(v []byte) (source, int64, error) {
	prefix := v[:min(len(v), 64)]
	fields := strings.SplitN(string(prefix), "/", 5)
	if len(fields) != 5 {
		return source{}, 0, fmt.Errorf("found a value that no test producer wrote: %q", prefix)
	}
	partition, err1 := strconv.ParseInt(fields[1], 10, 32)
	number, err2 := strconv.ParseInt(fields[2], 10, 64)
	size, err3 := strconv.Atoi(fields[3])
	s := source{int32(partition), fields[0]}
	if err := errors.Join(err1, err2, err3); err != nil {
		return s, number, err
	}
	if size > len(v) || !bytes.Equal(v, s.value(number, size)) {
		return s, number, fmt.Errorf("TORN: the value has %d bytes, was written with %d, and starts with %q", len(v), size, prefix)
	}
	return s, number, nil
}

// Ack records the acknowledgement of count consecutive records. Their record numbers start at first, and their offsets
// start at base.
func (l *Ledger) Ack(partition int32, producer string, first int64, count int, base int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := source{partition, producer}
	offsets := l.acked[s]
	for int64(len(offsets)) < first+int64(count) {
		offsets = append(offsets, notAcked)
	}
	for i := range int64(count) {
		if offsets[first+i] == notAcked {
			l.total++
		}
		offsets[first+i] = base + i
	}
	l.acked[s] = offsets
	now := time.Now()
	l.longestGap = max(l.longestGap, now.Sub(l.lastAck))
	l.lastAck = now
}

// IgnoreValue makes Verify skip records with this value. Use it for records that were sent but not acknowledged.
func (l *Ledger) IgnoreValue(value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.toleratedValues[value] = true
}

func (l *Ledger) tolerated(value string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.toleratedValues[value]
}

// Acked returns the number of acknowledged records.
func (l *Ledger) Acked() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}

// LongestGap returns the longest time without an acknowledgement since the previous call.
func (l *Ledger) LongestGap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	gap := max(l.longestGap, time.Since(l.lastAck))
	l.longestGap, l.lastAck = 0, time.Now()
	return gap
}

// WaitAcked waits until the given number of additional records has been acknowledged.
func (l *Ledger) WaitAcked(tb testing.TB, more int64, timeout time.Duration) {
	tb.Helper()
	want := l.Acked() + more
	Eventually(tb, timeout, fmt.Sprintf("%d more records are acknowledged", more), func(context.Context) error {
		if got := l.Acked(); got < want {
			return fmt.Errorf("got %d acknowledged records, want %d", got, want)
		}
		return nil
	})
}

// Verify reads all partitions through each node. It checks that every acknowledged record appears exactly once at its
// offset, that each producer's records are in order and complete, that offsets are contiguous, and that all nodes serve
// the same data.
func (l *Ledger) Verify(tb testing.TB, nodes ...*Node) {
	tb.Helper()
	for _, n := range nodes {
		ends, err := n.HighWatermarks(tb.Context(), l.Topic)
		if err != nil {
			tb.Fatalf("list high watermarks of %s on node %s: %s", l.Topic, n.ID, Describe(err))
		}
		l.VerifyUpTo(tb, ends, n)
	}
}

// VerifyUpTo is like Verify, but takes the end offsets from the caller and therefore needs no leader.
func (l *Ledger) VerifyUpTo(tb testing.TB, ends map[int32]int64, nodes ...*Node) {
	tb.Helper()
	l.mu.Lock()
	for s := range l.acked {
		if _, ok := ends[s.partition]; !ok {
			l.mu.Unlock()
			tb.Fatalf("%s/%d has acknowledged records but no end offset", l.Topic, s.partition)
		}
	}
	l.mu.Unlock()
	for _, n := range nodes {
		for partition, end := range ends {
			sum, err := l.verifyPartition(tb.Context(), n, partition, end)
			if err != nil {
				tb.Fatalf("read %s/%d from node %s: %v", l.Topic, partition, n.ID, err)
			}
			if err := l.compareDigest(n.ID, partition, end, sum); err != nil {
				tb.Fatal(err)
			}
		}
	}
}

// compareDigest checks a digest against those of earlier reads, through any node, of the same partition up to the same
// offset.
func (l *Ledger) compareDigest(node string, partition int32, end int64, sum string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := fmt.Sprintf("%d up to %d", partition, end)
	if before, ok := l.digests[key]; ok && before != sum {
		return fmt.Errorf("%s/%s: node %s serves data that differs from an earlier read", l.Topic, key, node)
	}
	l.digests[key] = sum
	return nil
}

// verifyPartition reads a partition up to end and returns a digest of it.
func (l *Ledger) verifyPartition(ctx context.Context, n *Node, partition int32, end int64) (string, error) {
	v := l.newCheck(partition)
	var err error
	if v.gaps, err = n.OffsetGaps(ctx, l.Topic, partition); err != nil {
		return "", err
	}
	if err := n.ReadBack(ctx, l.Topic, partition, end, v.checkRecord); err != nil {
		return "", err
	}
	return l.checkAcked(v, end)
}

// checkAcked checks that the records read from a partition include all acknowledged ones, and returns their digest.
func (l *Ledger) checkAcked(v *partitionCheck, end int64) (string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, offsets := range l.acked {
		if s.partition != v.partition {
			continue
		}
		for number, offset := range offsets {
			if offset == notAcked {
				continue
			}
			if number >= len(v.found[s]) {
				return "", fmt.Errorf("LOST: record %d of %s was acknowledged at offset %d, but only %d of its records were found; the partition ends at %d",
					number, s.producer, offset, len(v.found[s]), end)
			}
			if got := v.found[s][number]; got != offset {
				return "", fmt.Errorf("MOVED: record %d of %s was acknowledged at offset %d, but found at %d", number, s.producer, offset, got)
			}
		}
	}
	return hex.EncodeToString(v.sum.Sum(nil)), nil
}

type partitionCheck struct {
	partition int32
	next      int64
	gaps      offsetset.Set
	found     map[source][]int64
	sum       hash.Hash
	tolerated func(value string) bool
}

func (l *Ledger) newCheck(partition int32) *partitionCheck {
	return &partitionCheck{partition: partition, found: make(map[source][]int64), sum: sha256.New(), tolerated: l.tolerated}
}

// checkRecord checks the next record of the partition.
func (v *partitionCheck) checkRecord(r *streamhousev1.ConsumedRecord) error {
	if v.next = v.gaps.Skip(v.next); r.GetOffset() != v.next {
		return fmt.Errorf("NONCONSECUTIVE OFFSET: got offset %d, want %d", r.GetOffset(), v.next)
	}
	v.next++
	if v.tolerated(string(r.GetValue())) {
		return nil
	}
	s, number, err := parseValue(r.GetValue())
	if err != nil {
		return err
	}
	if s.partition != v.partition {
		return fmt.Errorf("offset %d holds a record of partition %d", r.GetOffset(), s.partition)
	}
	if want := int64(len(v.found[s])); number != want {
		kind := "GAP OR REORDERED"
		if number < want {
			kind = "DUPLICATE OR REORDERED"
		}
		return fmt.Errorf("%s: offset %d holds record %d of %s, want record %d", kind, r.GetOffset(), number, s.producer, want)
	}
	v.found[s] = append(v.found[s], r.GetOffset())
	_, err = fmt.Fprintf(v.sum, "%d %d %x\n", r.GetOffset(), r.GetTimestampMs(), r.GetValue())
	return err
}

// Value returns the value that a Ledger expects for a record. It is for tests that do not use a Producer.
func Value(producer string, partition int32, number int64, size int) []byte {
	return source{partition, producer}.value(number, size)
}
