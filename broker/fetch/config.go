package fetch

import (
	"context"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
)

// History reads uploaded records from their segments in the object store. *prefetch.History implements it.
// Implementations must be safe for concurrent use.
type History interface {
	// Read returns whole batches, starting with the first one in the request's segment that has a record at or after
	// its offset. The result is empty if there is no such batch. The caller must not modify the result, which
	// may belong to the buffers.Lease of ctx.
	Read(ctx context.Context, req prefetch.Request) ([]byte, error)
	// Prepare starts fetching the records for the reads of one client request, whose response is limited to maxBytes.
	// It does not wait, and reports for each read whether the caller should serve it now.
	Prepare(ctx context.Context, reqs []prefetch.Request, maxBytes int) (ready []bool)
	// FindTime returns the segment's first record whose timestamp is at least timestampMs.
	FindTime(ctx context.Context, partitionID uint64, s *fsm.Segment, timestampMs int64) (offset, foundMs int64, found bool, err error)
	// SkipOlder returns an offset up to which the segment's records from offset on are older than timestampMs. It reads
	// no records.
	SkipOlder(ctx context.Context, partitionID uint64, s *fsm.Segment, offset, timestampMs int64) (int64, error)
	// Aborted returns the aborted ranges that the segments of p list for the offsets in [from, to), without duplicates
	// and sorted by first offset. complete is false if no segment is stable up to to, so that the caller must add the
	// ranges of the shard. Records from the object store must be filtered with ranges from the same p.
	Aborted(ctx context.Context, p *fsm.Partition, from, to int64) (ranges []record.AbortedRange, complete bool, err error)
}

// Config configures a Reader. All fields except Tracer are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID   string
	Metadata locate.Metadata
	Auth     *auth.Authorizer
	Router   *routing.Router
	Locator  *locate.Locator
	History  History
	// Pages resolves sealed history.
	Pages *page.Cache
	// Watermarks caches the ends of partitions. Its owner must remove the deleted partitions.
	Watermarks *routing.Watermarks
	// MaxRequestBytes limits the size of the batches that one read returns.
	MaxRequestBytes int
	// CountBytes counts the bytes that consumers receive, for the balancer.
	CountBytes func(partitionID uint64, bytes int)
	// CountRecords counts the records that consumers receive. group may be empty. It must not block.
	CountRecords func(topic, group string, records int)
	Tracer       tracing.Tracer
}
