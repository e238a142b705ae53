package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Cluster describes the cluster to recover, as recorded in its bucket.
type Cluster struct {
	ID, Name  string
	Shards    uint32
	CreatedMs int64
	// ObjectStore is the object store URL that the new nodes will use.
	ObjectStore string
	// AuditRequests limits the audit of swept generations. The default is DefaultAuditRequests.
	AuditRequests int
	// BatchObjects is how many objects are listed at once. The default is inventory.BatchObjects.
	BatchObjects int
	// MaxMissing limits the missing sealed segments that become gaps. The default is 100,000.
	MaxMissing int
	// LostPageObjects limits the objects in the period of the lost pages. The default is DefaultLostPageObjects.
	LostPageObjects int
	// ReplacedWindow becomes fsm.Recovery.ReplacedWindowMs.
	ReplacedWindow time.Duration
	// OffsetGap becomes fsm.Recovery.OffsetGap.
	OffsetGap int64
	// ParseGroups reads the backups of consumer groups. If it is nil, the plan knows no group.
	ParseGroups ParseGroups
}

// Plan is a recovery that has been computed but not executed.
type Plan struct {
	// View is the metadata that the recovered cluster would start with.
	View   *fsm.View
	Report *fsm.RecoveryReport
	// Checkpoint names the metadata backup that the plan is based on. It is empty if there is none.
	Checkpoint string
	// CheckpointTime is when that backup was written, or zero if there is none.
	CheckpointTime time.Time
	// Corrupt lists the errors of newer backups that could not be read.
	Corrupt []string
	// Objects is the number of segment objects that were found in the bucket.
	Objects int
	// Unaudited is an upper limit for the number of sealed segments whose objects were not looked for, because they are in
	// generations that the audit has not reached.
	Unaudited int64
	// FurtherMissing counts the sealed segments whose objects are missing, beyond those in Report. They stay in their
	// pages, because their gaps would take too much memory.
	FurtherMissing int
	// LastUpload is when the newest segment object was written, according to its writer's clock. It is zero if there
	// are no segment objects.
	LastUpload time.Time
	// Unfinished holds the parts of transactions that the recovered cluster will abort, by partition id.
	Unfinished map[uint64][]record.OpenPart
	// SchemaProblems describes the backups of the schema registry that are corrupt, and the changes that are lost.
	SchemaProblems []string
	// LostSchemaChanges is the number of changes that were saved, but cannot be read.
	LostSchemaChanges int64

	cluster        Cluster
	search         *search
	plannedListing listing
	// newestSchemas names the newest backup of changes to the schema registry.
	newestSchemas string
	// oldNodes maps the nodes of the old cluster to their last known Raft addresses.
	oldNodes map[string]string
}

// listing summarizes the bucket's contents, so that concurrent writes can be detected.
type listing struct {
	objects            int
	newestObject, base string
}

const (
	// footerConcurrency is how many footers are read concurrently.
	footerConcurrency = 16
	// footerAttempts is the number of attempts to read a footer. The object store may throttle requests.
	footerAttempts = 3
)

// NewPlan computes a recovery without writing anything. It fails if the object store is unavailable, so that a
// temporarily unreadable object is not mistaken for a lost one.
func NewPlan(ctx context.Context, b object.Bucket, c Cluster) (*Plan, error) {
	p := &Plan{cluster: c, oldNodes: make(map[string]string)}
	recoveries, bases, err := list(ctx, b, c.ID)
	if err != nil {
		return nil, err
	}
	base, err := p.readBase(ctx, b, bases)
	if err != nil {
		return nil, err
	}
	if recoveries.claimed != "" {
		if owner, err := readClaim(ctx, b, c.ID, recoveries.claimed); err == nil {
			p.oldNodes[owner.NodeID] = owner.RaftAddr
		}
	}
	p.search = newSearch(b, c, base, len(p.Corrupt) > 0)
	if err := p.findObjects(ctx, bases); err != nil {
		return nil, err
	}
	p.LastUpload = timeOf(p.plannedListing.newestObject)
	id := nextID(time.Now(), p.plannedListing, bases, recoveries)
	r := &fsm.Recovery{
		ID: id.String(), TimeMs: int64(id.Time()), Base: base, BaseName: p.plannedListing.base, ClusterID: c.ID, ClusterName: c.Name,
		Shards: c.Shards, CreatedMs: c.CreatedMs, ObjectStore: c.ObjectStore, Epochs: recoveries.allClaimed,
		BaseOutdated: len(p.Corrupt) > 0, ReplacedWindowMs: c.ReplacedWindow.Milliseconds(), OffsetGap: c.OffsetGap,
	}
	if len(bases) > 0 {
		r.NewestBackupMs = max(timeOf(bases[len(bases)-1].id).UnixMilli(), 0)
	}
	if err := p.readSchemas(ctx, b, r, recoveries.claimed); err != nil {
		return nil, err
	}
	if err := p.examineObjects(ctx, b, r); err != nil {
		return nil, err
	}
	if p.View, p.Report, err = fsm.Recover(r); err != nil {
		return nil, err
	}
	if p.Unfinished, r.UnreadableEnds, err = readUnfinished(ctx, b, p.View); err != nil {
		return nil, err
	}
	if r.Groups, err = p.readGroups(ctx, b); err != nil {
		return nil, err
	}
	if len(r.UnreadableEnds)+len(r.Groups) > 0 { // Only the first result could tell which indexes and groups to read.
		if p.View, p.Report, err = fsm.Recover(r); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// readGroups returns the names of the consumer groups with saved offsets, if they can tell a changelog of Kafka Streams
// from an ordinary topic.
func (p *Plan) readGroups(ctx context.Context, b object.Bucket) (names []string, err error) {
	if p.cluster.ParseGroups == nil || !slices.ContainsFunc(slices.Collect(p.View.StoredTopics()), (*fsm.Topic).NamedLikeChangelog) {
		return nil, nil
	}
	var slots []uint32
	for slot := range uint32(fsm.GroupSlots) {
		slots = append(slots, slot)
	}
	saved, err := (&GroupBackups{Bucket: b}).Load(ctx, p.View, slots, p.cluster.ParseGroups)
	if err != nil {
		return nil, fmt.Errorf("read the backups of the consumer groups: %w", err)
	}
	for _, slot := range saved {
		for _, item := range slot.Offsets {
			if o := item.GetGroupOffset(); o != nil {
				names = append(names, o.GetGroup())
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// findObjects runs the plan's search.
func (p *Plan) findObjects(ctx context.Context, bases []backup) error {
	recent, err := p.search.listRecent(ctx)
	if err != nil {
		return err
	}
	p.plannedListing = listingOf(recent, bases)
	return p.search.audit(ctx, recent, cmp.Or(p.cluster.AuditRequests, DefaultAuditRequests))
}

// examineObjects gives a recovery the objects that were found with the footers that it needs, and looks up the others
// that its base refers to.
func (p *Plan) examineObjects(ctx context.Context, b object.Bucket, r *fsm.Recovery) error {
	s := p.search
	s.complete(r)
	if err := readFooters(ctx, b, r, func(name string) bool { return r.Base == nil || !r.Base.ObjectKnown(name) }); err != nil {
		return err
	}
	if r.Base != nil {
		if err := s.unseal(ctx, r); err != nil {
			return err
		}
		if err := s.lookUpListed(ctx, r.Base); err != nil {
			return err
		}
		if err := s.replaceLostPages(ctx, r, cmp.Or(p.cluster.LostPageObjects, DefaultLostPageObjects)); err != nil {
			return err
		}
		s.complete(r)
		p.Unaudited, p.FurtherMissing = s.unaudited(r.Base), s.furtherMissing
	}
	p.Objects = s.objects
	listed := r.ListedFootersNeeded()
	return readFooters(ctx, b, r, func(name string) bool { return listed[name] })
}

// readBase returns the newest readable metadata backup, or nil if there is none. It fails if that backup has a higher
// feature level than this binary supports. An older backup would not help, because the objects are too new as well.
func (p *Plan) readBase(ctx context.Context, b object.Bucket, bases []backup) (*fsm.View, error) {
	for _, base := range slices.Backward(bases) {
		v, err := readView(ctx, b, base.Name)
		if err != nil {
			if !isUnusable(err) {
				return nil, err
			}
			p.Corrupt = append(p.Corrupt, err.Error())
			continue
		}
		p.Checkpoint = base.Name
		if p.CheckpointTime = base.ModTime; p.CheckpointTime.IsZero() {
			p.CheckpointTime = timeOf(v.RecoveryID())
		}
		for _, n := range v.Nodes() {
			p.oldNodes[n.ID] = n.RaftAddr
		}
		return v, nil
	}
	return nil, nil //nolint:nilnil // Having no backup is not an error.
}

func timeOf(id string) time.Time {
	u, err := ulid.ParseStrict(id)
	if err != nil {
		return time.Time{}
	}
	return ulid.Time(u.Time())
}

// list returns a cluster's recovery epochs and metadata backups.
func list(ctx context.Context, b object.Lister, clusterID string) (recoveries epochs, bases []backup, err error) {
	if recoveries, err = readEpochs(ctx, b, clusterID); err != nil {
		return recoveries, nil, err
	}
	bases, err = listBases(ctx, b, clusterID, recoveries.claimed)
	return recoveries, bases, err
}

func listingOf(recent *inventory.Listing, bases []backup) listing {
	summary := listing{objects: len(recent.Objects), base: newestName(bases)}
	for name := range recent.Objects {
		if parsed, err := segment.ParseName(name); err == nil {
			summary.newestObject = max(summary.newestObject, parsed.ID.String())
		}
	}
	return summary
}

// nextID generates a recovery id that is newer than every id in the bucket, even if those ids came from clocks that
// were ahead.
func nextID(now time.Time, seen listing, bases []backup, recoveries epochs) ulid.ULID {
	newest := max(seen.newestObject, recoveries.prepared, recoveries.claimed)
	for i := range bases {
		newest = max(newest, bases[i].id)
	}
	ms := ulid.Timestamp(now)
	if u, err := ulid.ParseStrict(newest); err == nil && u.Time() >= ms {
		ms = u.Time() + 1
	}
	return ulid.MustNew(ms, ulid.DefaultEntropy())
}

// readFooters reads the footers of the wanted objects of a recovery. For a corrupt object, it sets Err.
func readFooters(ctx context.Context, b object.Bucket, r *fsm.Recovery, wanted func(name string) bool) error {
	recoveryID := ""
	if r.Base != nil {
		recoveryID = r.Base.RecoveryID()
	}
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(footerConcurrency)
	for i := range r.Objects {
		if o := &r.Objects[i]; wanted(o.Name) {
			eg.Go(func() error { return readFooter(ctx, b, o, recoveryID) })
		}
	}
	return eg.Wait()
}

func readFooter(ctx context.Context, b object.Bucket, o *fsm.FoundObject, recoveryID string) error {
	var err error
	for range footerAttempts {
		attemptCtx, cancel := context.WithTimeout(ctx, callTimeout)
		o.Footer, err = segment.ReadFooter(attemptCtx, object.RangeReader{Getter: b}, o.Name, o.SizeBytes)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			o.RecoveryID = segment.RecoveryID(o.Name, o.Footer, recoveryID)
			return nil
		}
		if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, segment.ErrVersion) || errors.Is(err, object.ErrNotFound) {
			o.Footer, o.Err = nil, err
			return nil
		}
	}
	return fmt.Errorf("read the footer of %s: %w", o.Name, err)
}

// ErrIncomplete means that expected objects are missing from the bucket. A truncated listing is indistinguishable from
// lost objects.
var ErrIncomplete = errors.New("the bucket is incomplete")

// CheckComplete returns ErrIncomplete if there is nothing to recover, or if objects that the backup lists are missing.
func (p *Plan) CheckComplete() error {
	missing := p.Report.Missing()
	switch {
	case p.Checkpoint == "" && p.Objects == 0 && p.View.Schemas().Revision() == 0:
		return fmt.Errorf("%w: found no metadata backup and no objects for cluster %s", ErrIncomplete, p.cluster.ID)
	case len(missing) > 0:
		return fmt.Errorf("%w: %d objects listed in the metadata backup are missing (first: %s)", ErrIncomplete, len(missing), missing[0])
	case p.LostSchemaChanges > 0:
		return fmt.Errorf("%w: %d changes to the schema registry are lost", ErrIncomplete, p.LostSchemaChanges)
	default:
		return nil
	}
}

// ErrClusterRunning means that a node of the cluster is still running.
var ErrClusterRunning = errors.New("a node of the cluster is still running; recover only after all nodes are gone, because a recovery discards their local data")

// CheckNodesStopped probes the last known addresses of the cluster's nodes. It returns ErrClusterRunning if a node
// responds, and another error if an unidentified service listens at one of the addresses.
func (p *Plan) CheckNodesStopped(ctx context.Context) error {
	var errs []error
	for node, addr := range p.oldNodes {
		alive, err := transport.IsMember(ctx, addr, p.cluster.ID)
		if alive {
			return fmt.Errorf("node %s at %s: %w", node, addr, ErrClusterRunning)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", node, err))
		}
	}
	return errors.Join(errs...)
}

// CheckBucketUnchanged returns ErrClusterRunning if the bucket has changed since the plan was made.
func (p *Plan) CheckBucketUnchanged(ctx context.Context, b object.Bucket) error {
	_, bases, err := list(ctx, b, p.cluster.ID)
	if err != nil {
		return err
	}
	recent, err := p.search.listRecent(ctx)
	if err != nil {
		return err
	}
	changes, err := listBackups(ctx, b, schemaChangesPrefix(p.cluster.ID))
	if err != nil {
		return err
	}
	if listingOf(recent, bases) != p.plannedListing || newestName(changes) != p.newestSchemas {
		return fmt.Errorf("the bucket has changed since the recovery was planned: %w", ErrClusterRunning)
	}
	return nil
}

// Execute writes the recovery to the bucket, where the first new node claims it. Execute may be repeated, and the
// newest recovery wins. After an error the outcome is unknown, and the caller should retry.
func (p *Plan) Execute(ctx context.Context, b object.Bucket) error {
	var data bytes.Buffer
	if err := fsm.WriteSnapshot(p.View, &data); err != nil {
		return fmt.Errorf("encode the recovered metadata: %w", err)
	}
	return put(ctx, b, recoveryName(p.cluster.ID, p.View.RecoveryID()), data.Bytes())
}
