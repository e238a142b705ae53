package integration_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Kafka clients read sealed history after kills, the loss of pages, a trim and a recovery. Deleting the topic then
// empties the bucket.
func TestSealedHistorySurvivesFaults(t *testing.T) {
	t.Parallel()
	h := startSealedHistory(t)
	h.write(10)
	leader := h.MetadataLeader()
	leader.Kill()
	h.write(5)
	leader.Start()
	h.WaitInSync(syncTimeout)
	pages := h.waitPages(5)
	h.restartAll()
	h.requireRecords(0, h.end())
	h.requireSearchesByTime(0)

	t.Log("a page that has lost one copy is replaced")
	h.remove(pages[0].name)
	h.requireRecords(0, h.end())
	h.waitGone(page.Copies(pages[0].name)[1])
	require.NotEqual(t, pages[0].name, h.waitPages(1)[0].name)

	t.Log("a page that has lost both copies affects only its own records, until it is rebuilt")
	lost := pages[2]
	h.KillAll() // The scrubber must not see that only one copy is missing.
	for _, name := range page.Copies(lost.name) {
		h.remove(name)
	}
	h.restartAll()
	harness.Eventually(t, syncTimeout, "the lost page fails reads", func(ctx context.Context) error {
		if _, err := consume(ctx, h.Nodes[0], sealedTopic, 0, lost.base(), 0); !harness.IsCode(err, codes.DataLoss, "CORRUPT_DATA") {
			return fmt.Errorf("the read returned %s", harness.Describe(err))
		}
		return nil
	})
	h.requireRecords(0, pages[1].base())
	h.requireRecords(lost.end(), h.end())
	orphan := lost.name[:len(lost.name)-len(fsm.PageSuffix)-1] + "-" + fsm.PageSuffix
	h.put(orphan, lost.content)
	h.waitGone(orphan) // The janitor would have deleted the page's objects by now.
	for _, e := range lost.entries {
		require.Contains(t, h.names(t.Context()), e.Object, "the objects of a lost page must stay")
	}
	h.rebuildPage(lost.name)
	h.requireRecords(0, h.end())

	t.Log("a trim ends inside a page")
	trimmed := pages[3]
	start := trimmed.entries[1].BaseOffset + 1
	var offsets kadm.Offsets
	offsets.AddOffset(sealedTopic, 0, start, -1)
	harness.Eventually(t, syncTimeout, "the records are deleted", func(ctx context.Context) error {
		deleted, err := kadm.NewClient(h.plain).DeleteRecords(ctx, offsets)
		return errors.Join(err, deleted.Error())
	})
	h.waitGone(pages[1].entries[0].Object, trimmed.entries[0].Object)

	t.Log("the cluster is recovered from the bucket")
	wipeAll(h.Cluster)
	_, _, err := runRecover(t, h.Cluster, "--execute")
	require.NoError(t, err)
	h.restartAll()
	h.requireRecords(start, h.end())
	h.requireSearchesByTime(start)

	t.Log("the topic is deleted")
	_, err = h.Nodes[0].DeleteTopic(callContext(t), &streamhousev1.DeleteTopicRequest{Name: sealedTopic})
	require.NoError(t, err)
	harness.Eventually(t, syncTimeout, "the bucket has no records and no pages", func(ctx context.Context) error {
		if names := h.names(ctx); len(names) > 0 {
			return fmt.Errorf("it has %v", names)
		}
		return nil
	})
}

const (
	sealedTopic       = "archive"
	sealedPartitionID = 1
	sealedPageEntries = 3
	// storePrefix is the part of a key in the bucket that precedes the name of an object.
	storePrefix = "test/"
)

// sealedHistory is a cluster that seals the only partition of a topic within seconds.
type sealedHistory struct {
	*harness.Cluster
	t                *testing.T
	brokers          []string
	plain, transacts *kgo.Client
	// visible holds the records that a consumer of committed records must see.
	visible []*kgo.Record
	// written counts all records. started is the timestamp of the first one. It is in the future, because a search by
	// time would otherwise find the transaction markers.
	written int
	started time.Time
}

func startSealedHistory(t *testing.T) *sealedHistory {
	t.Helper()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(map[string]string{
		"shards": "1", "upload-interval": "100ms", "generation-interval": "1s", "page-entries": fmt.Sprint(sealedPageEntries),
		"object-grace": "2s", "undelete-window": "2s", "merge-bytes-per-second": "0", "scrub-interval": "2s",
		"log-retain-bytes": "0", "checkpoint-bytes": "1KiB", "tail-bytes": "0", // Reads must use the bucket.
	})})
	h := &sealedHistory{Cluster: c, t: t, brokers: c.ListenKafka(), started: time.Now().Add(20 * time.Minute).Truncate(time.Second)}
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic(sealedTopic, 1, map[string]string{"retention.ms": "-1"})
	h.plain, h.transacts = h.connect(), h.connect(kgo.TransactionalID("archiver"))
	return h
}

func (h *sealedHistory) connect(opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.SeedBrokers(h.brokers...), kgo.DefaultProduceTopic(sealedTopic), kgo.MetadataMinAge(100*time.Millisecond))
	cl, err := kgo.NewClient(opts...)
	require.NoError(h.t, err)
	h.t.Cleanup(cl.Close)
	return cl
}

// write adds two segments in each round. A transaction starts in the first and ends in the second, so some span two
// pages.
func (h *sealedHistory) write(rounds int) {
	ctx, cancel := context.WithTimeout(h.t.Context(), syncTimeout)
	defer cancel()
	produce := func(cl *kgo.Client, visible bool) {
		for range 2 {
			r := &kgo.Record{Value: fmt.Append(nil, h.written), Timestamp: h.started.Add(time.Duration(h.written) * time.Second)}
			require.NoError(h.t, cl.ProduceSync(ctx, r).FirstErr())
			if h.written++; visible {
				h.visible = append(h.visible, r)
			}
		}
	}
	for round := range rounds {
		h.waitSealingKeepsUp()
		commit := round%2 == 0
		require.NoError(h.t, h.transacts.BeginTransaction())
		produce(h.transacts, commit)
		produce(h.plain, true)
		h.waitUploaded()
		require.NoError(h.t, h.transacts.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
		produce(h.plain, true)
		h.waitUploaded()
	}
}

// waitSealingKeepsUp keeps the unsealed segments too few for a merge. Merges are disabled, so that the test knows the
// objects, and segments that await one would never be sealed.
func (h *sealedHistory) waitSealingKeepsUp() {
	harness.Eventually(h.t, syncTimeout, "few segments are unsealed", func(ctx context.Context) error {
		storage, err := h.Running()[0].GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
		if status := storage.GetHistory(); err == nil && status.GetEntriesInMemory()-status.GetPageReferences() > 10 {
			err = fmt.Errorf("the history is %v", status)
		}
		return err
	})
}

// end returns the offset after the last visible record.
func (h *sealedHistory) end() int64 { return h.visible[len(h.visible)-1].Offset + 1 }

func (h *sealedHistory) waitUploaded() {
	harness.Eventually(h.t, syncTimeout, "the records are uploaded", func(ctx context.Context) error {
		described, err := h.TryTopic(ctx, sealedTopic)
		if err == nil && described.GetPartitions()[0].GetUploadedEndOffset() < h.end() {
			err = fmt.Errorf("the uploads end before offset %d", h.end())
		}
		return err
	})
}

// restartAll kills and starts all nodes, which empties their caches.
func (h *sealedHistory) restartAll() {
	h.KillAll()
	h.Start()
	h.WaitInSync(syncTimeout)
}

// requireRecords compares the committed records at the offsets in [from, to) with those that were written.
func (h *sealedHistory) requireRecords(from, to int64) {
	h.t.Helper()
	var want, got []string
	for _, r := range h.visible {
		if from <= r.Offset && r.Offset < to {
			want = append(want, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
	}
	require.NotEmpty(h.t, want)
	cl := h.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{sealedTopic: {0: kgo.NewOffset().At(from)}}))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(h.t.Context(), syncTimeout)
	defer cancel()
	for len(got) < len(want) && ctx.Err() == nil {
		for r := range cl.PollFetches(ctx).RecordsAll() {
			got = append(got, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
	}
	require.Equal(h.t, want, got[:min(len(got), len(want))])
}

// requireSearchesByTime looks up each visible record from the log start offset on by its timestamp.
func (h *sealedHistory) requireSearchesByTime(start int64) {
	h.t.Helper()
	for _, r := range h.visible {
		var found kadm.ListedOffset
		harness.Eventually(h.t, syncTimeout, "the search succeeds", func(ctx context.Context) error {
			listed, err := kadm.NewClient(h.plain).ListOffsetsAfterMilli(ctx, r.Timestamp.UnixMilli(), sealedTopic)
			found, _ = listed.Lookup(sealedTopic, 0)
			return errors.Join(err, listed.Error())
		})
		if r.Offset >= start {
			require.Equal(h.t, r.Offset, found.Offset)
		} else {
			require.GreaterOrEqual(h.t, found.Offset, start)
		}
	}
}

// names returns the names of the objects with records, and of the copies of pages.
func (h *sealedHistory) names(ctx context.Context) (names []string) {
	objects, err := h.Gateway.Objects(ctx, harness.Bucket, storePrefix)
	require.NoError(h.t, err)
	for key := range objects {
		if _, isPage := page.Of(key); isPage || strings.HasSuffix(key, ".seg") {
			names = append(names, strings.TrimPrefix(key, storePrefix))
		}
	}
	return names
}

func (h *sealedHistory) put(name string, content []byte) {
	require.NoError(h.t, h.Gateway.Put(h.t.Context(), harness.Bucket, storePrefix+name, content))
}

func (h *sealedHistory) rebuildPage(name string) {
	cmd := exec.CommandContext(h.t.Context(), harness.Binary(h.t), "cluster", "rebuild-page", name, "--object-store", h.ObjectStore())
	cmd.Env = append(os.Environ(), harness.S3Env()...)
	out, err := cmd.CombinedOutput()
	require.NoError(h.t, err, "%s", out)
	require.Contains(h.t, string(out), "rebuilt page "+name)
}

func (h *sealedHistory) remove(name string) {
	require.NoError(h.t, h.Gateway.Delete(h.t.Context(), harness.Bucket, storePrefix+name))
}

func (h *sealedHistory) waitGone(names ...string) {
	h.t.Helper()
	harness.Eventually(h.t, syncTimeout, "the janitor has deleted the objects", func(ctx context.Context) error {
		for _, name := range h.names(ctx) {
			if slices.Contains(names, name) {
				return fmt.Errorf("%s still exists", name)
			}
		}
		return nil
	})
}

// storedPage is a page in the bucket.
type storedPage struct {
	name    string
	content []byte
	entries []fsm.PageEntry
}

func (p storedPage) base() int64 { return p.entries[0].BaseOffset }

func (p storedPage) end() int64 { return p.entries[len(p.entries)-1].EndOffset }

// waitPages returns the partition's first n pages. It waits until the janitor has deleted the pages that they have
// replaced, and has sealed two more, so that the manifest is known to refer to them.
func (h *sealedHistory) waitPages(n int) (pages []storedPage) {
	h.t.Helper()
	harness.Eventually(h.t, syncTimeout, "the history is sealed", func(ctx context.Context) error {
		pages = nil
		for _, name := range slices.DeleteFunc(h.names(ctx), func(name string) bool { return !fsm.IsPage(name) }) {
			content, err := h.Gateway.Get(ctx, harness.Bucket, storePrefix+name)
			if err != nil {
				return err
			}
			entries, err := fsm.ReadPage(bytes.NewReader(content), sealedPartitionID)
			require.NoError(h.t, err)
			pages = append(pages, storedPage{name, content, entries})
		}
		slices.SortFunc(pages, func(a, b storedPage) int { return cmp.Compare(a.base(), b.base()) })
		var next int64
		for _, p := range pages {
			if p.base() != next {
				return fmt.Errorf("page %s starts at offset %d; expected %d", p.name, p.base(), next)
			}
			next = p.end()
		}
		if len(pages) < n+2 {
			return fmt.Errorf("the bucket has %d pages", len(pages))
		}
		return nil
	})
	return pages[:n]
}
