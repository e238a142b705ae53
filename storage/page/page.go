package page

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// NumCopies is how often a page is stored.
	NumCopies  = 2
	copySuffix = ".copy"
	// maxBytes limits the size of a page. A full one has about 200 kB.
	maxBytes = 8 << 20
	// readTimeout limits the download of one copy, so that the other gets its turn.
	readTimeout = 20 * time.Second
)

// ErrCorrupt means that a copy of a page is corrupt, or does not match its reference.
var ErrCorrupt = reason.Sentinel(reason.CorruptData, "page is corrupt")

// NewName returns a new, unique name for a page.
func NewName(view *fsm.View) string {
	return fsm.GenerationPrefix(view.ClusterID(), view.Generations().Newest) + "pages/" + ulid.Make().String() + fsm.PageSuffix
}

// Copies returns the names of the objects that hold a page.
func Copies(name string) [NumCopies]string { return [...]string{name, name + copySuffix} }

// Of returns the page of which an object is a copy, or false if it is none.
func Of(objectName string) (name string, ok bool) {
	name = strings.TrimSuffix(objectName, copySuffix)
	return name, fsm.IsPage(name)
}

// Damaged reports whether an error means that a page is corrupt or missing, so that a retry will not help.
func Damaged(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, object.ErrNotFound)
}

// Bucket is the part of object.Bucket that Write needs.
type Bucket interface {
	object.Getter
	// Put behaves like object.Bucket.Put.
	Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error
}

// Write stores both copies of a new page, and returns its size. It reads them back, because the metadata is about to
// forget the entries.
func Write(ctx context.Context, b Bucket, name string, partitionID uint64, entries []fsm.PageEntry) (sizeBytes int64, err error) {
	var data bytes.Buffer
	if err := fsm.WritePage(&data, partitionID, entries); err != nil {
		return 0, fmt.Errorf("encode page %s: %w", name, err)
	}
	ref := &fsm.Reference{Segment: fsm.NewReference(name, entries), PartitionID: partitionID}
	for _, objectName := range Copies(name) {
		if err := b.Put(ctx, objectName, bytes.NewReader(data.Bytes()), int64(data.Len())); err != nil {
			return 0, fmt.Errorf("put page %s: %w", objectName, err)
		}
		if _, err := ReadCopy(ctx, b, objectName, ref); err != nil {
			return 0, err
		}
	}
	return int64(data.Len()), nil
}

// Read returns the entries that a reference stands for, from either copy of its page. The error satisfies Damaged only
// if both copies are.
func Read(ctx context.Context, b object.Getter, ref *fsm.Reference) ([]fsm.PageEntry, error) {
	entries, _, err := readEither(ref.Object, func(name string) ([]fsm.PageEntry, error) { return ReadCopy(ctx, b, name, ref) })
	return entries, describe(ref.PartitionID, &ref.Segment, err)
}

// ReadCopy is like Read, but uses only the named copy.
func ReadCopy(ctx context.Context, b object.Getter, name string, ref *fsm.Reference) ([]fsm.PageEntry, error) {
	entries, err := download(ctx, b, name, ref.PartitionID)
	if err != nil {
		return nil, err
	}
	if entries = between(entries, ref.BaseOffset, ref.EndOffset); !ref.StandsFor(entries) {
		return nil, fmt.Errorf("%s: %w: its entries do not match the manifest", name, ErrCorrupt)
	}
	return entries, nil
}

// readEither reads the first copy of a page, or else the second. damaged reports whether the first one was.
func readEither(name string, read func(name string) ([]fsm.PageEntry, error)) (entries []fsm.PageEntry, damaged bool, err error) {
	copies := Copies(name)
	entries, first := read(copies[0])
	if first == nil {
		return entries, false, nil
	}
	entries, err = read(copies[1])
	if Damaged(err) {
		err = first // Unless that copy is damaged too, it may be readable later.
	}
	return entries, Damaged(first), err
}

// download returns all entries of one copy of a page.
func download(ctx context.Context, b object.Getter, name string, partitionID uint64) ([]fsm.PageEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	data, err := object.RangeReader{Getter: b}.ReadRange(ctx, name, 0, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("read page %s: %w", name, err)
	}
	entries, err := fsm.ReadPage(bytes.NewReader(data), partitionID)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", name, ErrCorrupt, strings.TrimPrefix(err.Error(), fsm.ErrSnapshotCorrupt.Error()+": "))
	}
	return entries, nil
}

// describe turns the failure to read both copies into an error that names the records that cannot be read.
func describe(partitionID uint64, ref *fsm.Segment, err error) error {
	if !Damaged(err) {
		return err
	}
	e := reason.New(reason.CorruptData,
		"the records from offset %d to %d of partition id %d cannot be located, because both copies of their page are corrupt or missing: %s",
		ref.BaseOffset, ref.EndOffset-1, partitionID, err).With("object", ref.Object)
	e.Cause = err
	return e
}

// between returns the entries that overlap the offsets in [from, to).
func between(entries []fsm.PageEntry, from, to int64) []fsm.PageEntry {
	entries = entries[indexOf(entries, from):]
	n, _ := sort.Find(len(entries), func(i int) int { return cmp.Compare(to, entries[i].BaseOffset) })
	return entries[:n]
}

// indexOf returns the index of the first entry that ends after offset.
func indexOf(entries []fsm.PageEntry, offset int64) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].EndOffset > offset })
}
