package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

const maxVerifyConcurrency = 64

func (a *app) mirrorVerify() *cobra.Command {
	var (
		c           connection
		topics      []string
		concurrency int
	)
	cmd := &cobra.Command{
		Use:   "verify NAME",
		Short: "Compare the copied records with the source",
		Long: `Compare every copied record that both clusters still have with the committed record at the
same offset of the source. Producers and consumers can keep running. The cluster reads both
sides entirely, so this puts about as much load on the source as the copy did.

The two clusters compact independently. COMPACTED counts the records of a compacted topic
that only one of them still has, which is not a difference.

The command fails if a partition differs or cannot be compared, and names the first such
offset of each partition. It also fails for a topic that has a fault, for a partition of which
nothing is copied yet, and for a gap that would stop a promotion. It only lists other gaps.
With -o value, it prints only the topics that fail. A source with slow storage or a large
registry may need a higher --timeout.`,
		Example: `  streamhouse mirror verify old
  streamhouse mirror verify old --topics 'orders.*' -o json`,
		Args: exactArgs("NAME"),
		RunE: c.longAdminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if concurrency < 1 || concurrency > maxVerifyConcurrency {
				return usagef("--concurrency %d: must be between 1 and %d", concurrency, maxVerifyConcurrency)
			}
			s, err := a.compareMirror(ctx, admin, args[0], client.MirrorQuery{Topics: topics, Partitions: true})
			if err != nil {
				return withMirrorFlagNames(err)
			}
			if err := checkAllVisible(&s, topics); err != nil {
				return err
			}
			if len(s.Topics) == 0 {
				return fmt.Errorf("mirror %s has no topics to compare", args[0])
			}
			v := newVerification(a, s.Topics)
			if err := v.run(ctx, admin, args[0], concurrency); err != nil {
				return err
			}
			markUncopied(s.Topics, v.results)
			return a.writeVerification(c.format, s.Topics, v.results, mirrorGaps(s.Notices, topics))
		}),
	}
	patternsFlag(cmd.Flags(), &topics, "topics", "compare only these topics")
	numberFlag(cmd.Flags(), &concurrency, "concurrency", "", 4, "number of partitions to compare at a time")
	c.flags(cmd, output.Table, maxRequestTimeout, "maximum time to wait for each response")
	return cmd
}

// verification compares the partitions of some topics with their source.
type verification struct {
	started time.Time

	mu sync.Mutex
	// results has one element for each partition, in the order of the topics.
	results []mirrorComparisonJSON
	// compared counts records. remaining counts offsets, and is too high until each partition's log start is known.
	compared, remaining int64
	log                 progressLog
}

func newVerification(a *app, topics []client.MirrorTopic) *verification {
	v := &verification{started: time.Now(), log: progressLog{a: a, lastTime: time.Now()}}
	for i := range topics {
		for _, p := range topics[i].Partitions {
			v.results = append(v.results, mirrorComparisonJSON{Topic: topics[i].Name, Partition: p.Number, EndOffset: p.EndOffset})
			v.remaining += p.EndOffset
		}
	}
	return v
}

// run compares all partitions. The failure of one goes into its result, so that hours of other work are not lost.
func (v *verification) run(ctx context.Context, admin *client.Admin, mirror string, concurrency int) error {
	var workers errgroup.Group
	workers.SetLimit(concurrency)
	for i := range v.results {
		r := &v.results[i]
		workers.Go(func() error {
			tp := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
			_, err := admin.VerifyMirror(ctx, mirror, tp, func(c client.MirrorComparison) { v.update(r, c) })
			if err != nil && ctx.Err() == nil {
				v.fail(r, err)
			}
			return ctx.Err()
		})
	}
	return workers.Wait()
}

func (v *verification) update(r *mirrorComparisonJSON, c client.MirrorComparison) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.compared += c.EqualRecords - r.EqualRecords
	v.remaining += (c.EndOffset - c.Offset) - (r.EndOffset - r.Offset)
	r.Offset, r.EndOffset, r.EqualRecords, r.CompactedRecords, r.Difference = c.Offset, c.EndOffset, c.EqualRecords, c.CompactedRecords, c.Difference
	if v.compared > 0 && v.remaining > 0 {
		const longest = 365 * 24 * time.Hour
		left := min(float64(time.Since(v.started))*float64(v.remaining)/float64(v.compared), float64(longest))
		v.log.report(fmt.Sprintf("compared %s, up to %s remaining", output.Count(v.compared, "record"), units.FormatAge(time.Duration(left)+time.Second)))
	}
}

func (v *verification) fail(r *mirrorComparisonJSON, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	r.Error = err.Error()
	v.log.report(fmt.Sprintf("failed to compare partition %d of %s; continuing with the others: %v", r.Partition, r.Topic, err))
}

// markUncopied sets an error for each partition in which equal records prove nothing, because the copy has stopped or has
// not started.
func markUncopied(topics []client.MirrorTopic, results []mirrorComparisonJSON) {
	for i := range topics {
		t := &topics[i]
		own := results[:len(t.Partitions)]
		results = results[len(own):]
		sum := sumComparisons(own)
		for j, p := range t.Partitions {
			r, behind := &own[j], p.SourceEndOffset > max(p.EndOffset, own[j].EndOffset)
			switch {
			case r.Difference != "" || r.Error != "":
			case t.State == client.MirrorPromoted:
				if t.StrayRecords > 0 && sum.equal+sum.compacted == 0 {
					r.Error = "nothing was copied, although the source has records in the topic"
				}
			case t.State == client.MirrorPaused && behind:
				r.Error = fmt.Sprintf("the copy is paused, and the source ends at offset %d", p.SourceEndOffset)
			case !isCopying(t.State) && t.State != client.MirrorPaused:
				r.Error = fmt.Sprintf("the copy has stopped, because its state is %s", t.State)
			case behind && r.EqualRecords+r.CompactedRecords == 0:
				r.Error = fmt.Sprintf("nothing is copied yet, although the source ends at offset %d", p.SourceEndOffset)
			}
		}
	}
}

// comparisonTotals adds up the results of partitions.
type comparisonTotals struct {
	equal, compacted  int64
	different, failed int
}

func sumComparisons(results []mirrorComparisonJSON) (sum comparisonTotals) {
	for _, r := range results {
		sum.equal += r.EqualRecords
		sum.compacted += r.CompactedRecords
		if r.Difference != "" {
			sum.different++
		} else if r.Error != "" {
			sum.failed++
		}
	}
	return sum
}

// writeVerification prints the results, and returns an error unless all partitions are equal and there are no gaps.
func (a *app) writeVerification(format output.Format, topics []client.MirrorTopic, results []mirrorComparisonJSON, gaps []client.MirrorNotice) error {
	rows, problems := a.newTable("TOPIC", "PARTITIONS", "EQUAL RECORDS", "COMPACTED", "RESULT"), a.newTable("TOPIC", "PARTITION", "OFFSET", "PROBLEM")
	var failing []string
	missing := make(map[string]bool)
	for _, n := range gaps {
		missing[n.Name] = missing[n.Name] || n.Kind == "topic"
	}
	rest := results
	for i := range topics {
		name, n := topics[i].Name, len(topics[i].Partitions)
		sum, verdict := sumComparisons(rest[:n]), a.style.Good("equal")
		if sum.different > 0 {
			verdict, failing = a.style.Bad("different"), append(failing, name)
		} else if sum.failed > 0 || missing[name] {
			verdict, failing = a.style.Bad("incomplete"), append(failing, name)
		}
		rows.Add(name, n, sum.equal, sum.compacted, verdict)
		rest = rest[n:]
	}
	for _, r := range results {
		if problem := cmp.Or(r.Difference, r.Error); problem != "" {
			problems.Add(r.Topic, r.Partition, r.Offset, problem)
		}
	}
	err := a.writeTables(format, results, failing, rows, problems, a.mirrorNoticesTable(gaps))
	losses := slices.DeleteFunc(slices.Clone(gaps), func(n client.MirrorNotice) bool { return n.Lossless })
	switch sum, all := sumComparisons(results), output.Count(len(results), "partition"); {
	case sum.different > 0:
		return fmt.Errorf("the copy differs from the source in %d of %s", sum.different, all)
	case sum.failed > 0:
		return fmt.Errorf("%d of %s could not be compared", sum.failed, all)
	case len(losses) > 0:
		return checkComplete(losses)
	case err == nil:
		a.logf("compared %s in %s, and found no difference", output.Count(sum.equal, "record"), all)
	}
	return err
}
