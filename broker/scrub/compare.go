package scrub

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// compareBytes and compareEntries limit the range of log entries that one digest covers. A range ends with the
	// entry that reaches either limit.
	compareBytes   = 1 << 20
	compareEntries = 1024
	// digestTimeout is the base timeout of a digest request. requestDigest extends it for large ranges, because the
	// other node serves one request at a time and throttles its reads.
	digestTimeout = 30 * time.Second
)

// DivergedError means that replicas of a Raft group have applied different entries at the same indexes, although all
// checksums are valid.
type DivergedError struct {
	// First and Last are the indexes of the range of entries that differs.
	First, Last uint64
	// Replica is the local replica, and Others are the replicas that differ from it.
	Replica string
	Others  []string
	// Majority lists the replicas that agree with each other. It is set only if there are at least two of them and they
	// are a majority of the voters. If it is empty, there is no way to tell which replica is correct.
	Majority []string
}

// Error implements error.
func (e *DivergedError) Error() string {
	others, verdict := e.Majority, "which form a majority with identical logs"
	if len(others) == 0 {
		others, verdict = e.Others, "and no majority has identical logs"
	}
	return fmt.Sprintf("log of replica %s differs at indexes %d to %d from the logs of %s, %s", e.Replica, e.First, e.Last, strings.Join(others, ", "), verdict)
}

// comparison compares one replica's log with the logs of the voters in its Raft group.
type comparison struct {
	s       *Scrubber
	r       LocalReplica
	id      string
	isVoter bool     // whether the replica is a voter
	voters  int      // number of voters in the group
	others  []string // the other voters that respond
}

// digest is the SHA-256 hash of a range of log entries.
type digest = [sha256.Size]byte

// newComparison finds the voters that respond, and returns the range of entries to compare. It ignores voters that run
// an older version or have their scrubber disabled.
func (s *Scrubber) newComparison(ctx context.Context, r LocalReplica) (c *comparison, first, last uint64) {
	st := r.Status()
	c = &comparison{s: s, r: r, id: st.ReplicaID}
	othersFirst := uint64(0) // the lowest first index among the other voters
	for _, server := range st.Servers {
		if !server.Voter {
			continue
		}
		c.voters++
		if server.ReplicaID == c.id {
			c.isVoter = true
			continue
		}
		res, err := c.requestDigest(ctx, server.ReplicaID, replica.Digest{})
		if err != nil {
			s.log.Debug("failed to get a log digest from another replica; skipping it", "shard", r.Shard, "metadata", r.IsMetadata, "replica", server.ReplicaID, "error", err)
			continue
		}
		from := res.GetFirstIndex()
		if from == 0 {
			from = res.GetAppliedIndex() + 1 // its log is empty
		}
		if len(c.others) == 0 || from < othersFirst {
			othersFirst = from
		}
		c.others = append(c.others, server.ReplicaID)
	}
	return c, max(r.FirstIndex(), othersFirst, 1), st.AppliedIndex
}

// compare compares the applied part of a replica's log with the logs of the voters in its Raft group. It returns the
// number of entries that were compared with at least one other replica. The error is a *DivergedError or a read error.
func (s *Scrubber) compare(ctx context.Context, r LocalReplica) (compared uint64, err error) {
	c, first, last := s.newComparison(ctx, r)
	for first <= last && len(c.others) > 0 {
		n, next, err := c.run(ctx, first, last)
		compared += n
		s.metrics.compared.Add(float64(n))
		if err != nil {
			return compared, err
		}
		first = next
	}
	return compared, ctx.Err()
}

// compareAgain repeats the comparison of the range in d. It returns nil if the range now matches, the new error if the
// replica still differs or is corrupt, and d if the comparison is not possible.
func (s *Scrubber) compareAgain(ctx context.Context, r LocalReplica, d *DivergedError) error {
	c, _, _ := s.newComparison(ctx, r)
	compared, _, err := c.run(ctx, d.First, d.Last)
	switch {
	case isReplicaCorruption(err):
		return err
	case err != nil || compared == 0:
		return d
	default:
		return nil
	}
}

// run compares one range of entries that starts at first. It returns the number of entries that were compared with
// another replica, and the start of the next range. A difference must be seen twice, so that a single bad read is not
// reported as corruption.
func (c *comparison) run(ctx context.Context, first, last uint64) (compared, next uint64, err error) {
	last = min(last, first+compareEntries-1)
	var diverged *DivergedError
	for range 2 {
		own, err := c.r.Digest(ctx, first, last, min(compareBytes, c.s.cfg.BytesPerSecond))
		if errors.Is(err, raft.ErrLogNotFound) {
			return 0, max(first+1, c.r.FirstIndex()), nil // the entries were truncated in the meantime
		}
		if err != nil {
			return 0, 0, err
		}
		if err := c.s.pace("log")(ctx, own.Bytes); err != nil {
			return 0, 0, err
		}
		digests := c.requestDigests(ctx, own)
		if ctx.Err() != nil {
			return 0, 0, ctx.Err()
		}
		if len(digests) == 0 {
			return 0, own.Last + 1, nil
		}
		if diverged = c.findDivergence(own, digests); diverged == nil {
			return own.Last - own.First + 1, own.Last + 1, nil
		}
		last = own.Last
	}
	return last - first + 1, last + 1, diverged
}

// requestDigests requests the digest of a range from the other voters. A voter that fails is excluded from the rest of
// the comparison.
func (c *comparison) requestDigests(ctx context.Context, own replica.Digest) map[string]digest {
	digests := make(map[string]digest)
	c.others = slices.DeleteFunc(c.others, func(id string) bool {
		res, err := c.requestDigest(ctx, id, own)
		if err != nil {
			c.s.log.Info("failed to compare the log with another replica; skipping it", "shard", c.r.Shard, "metadata", c.r.IsMetadata, "replica", id, "error", err)
			return true
		}
		if sum := res.GetSha256(); len(sum) == sha256.Size {
			digests[id] = digest(sum)
		}
		return false
	})
	return digests
}

// requestDigest requests one replica's digest of the range in own. For an empty range, the response has only the
// replica's first and applied indexes. The timeout grows with the size of the range.
func (c *comparison) requestDigest(ctx context.Context, id string, own replica.Digest) (*nodev1.DigestLogResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, digestTimeout+4*slowdownFactor*c.s.readTime(own.Bytes))
	defer cancel()
	client, err := c.s.cfg.Peers.Client(fsm.NodeOf(id))
	if err != nil {
		return nil, err
	}
	res, err := client.DigestLog(ctx, &nodev1.DigestLogRequest{Group: c.r.Group(), FirstIndex: own.First, LastIndex: own.Last})
	if err != nil {
		return nil, err
	}
	if res.GetReplicaId() != id {
		return nil, fmt.Errorf("node has a different replica: %q", res.GetReplicaId())
	}
	return res, nil
}

// findDivergence returns nil if the replica agrees with all other replicas or with a majority. Replicas in the minority
// detect the difference with their own scrubbers.
func (c *comparison) findDivergence(own replica.Digest, digests map[string]digest) *DivergedError {
	agree := make(map[digest][]string)
	if c.isVoter {
		agree[own.Sum] = append(agree[own.Sum], c.id)
	}
	d := &DivergedError{First: own.First, Last: own.Last, Replica: c.id}
	for id, sum := range digests {
		agree[sum] = append(agree[sum], id)
		if sum != own.Sum {
			d.Others = append(d.Others, id)
		}
	}
	if len(d.Others) == 0 {
		return nil
	}
	slices.Sort(d.Others)
	for sum, ids := range agree {
		if len(ids) < 2 || 2*len(ids) <= c.voters {
			continue
		}
		slices.Sort(ids)
		if sum == own.Sum {
			c.s.log.Warn("log of another replica differs from the majority", "shard", c.r.Shard, "metadata", c.r.IsMetadata,
				"replicas", d.Others, "majority", ids, "first_index", own.First, "last_index", own.Last)
			return nil
		}
		d.Majority = ids
	}
	return d
}
