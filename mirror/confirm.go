package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// silenceSearchTimeout limits the search for the silent partitions of one topic. Those that it misses need another
// confirmation.
const silenceSearchTimeout = pollTimeout

// planConfirmations returns the changes that let the copiers pass the offsets about which the source is silent, and their
// topics. A confirmation covers only a topic that the operator has named, and whose status asks for it. A command that
// is meant for a gap in another topic thus cannot skip records that are merely slow.
func (c *Controller) planConfirmations(
	ctx context.Context, sel selection, patterns []string, n *source.Notices,
) (confirmed selection, changes []*metav1.ChangeMirror, _ error) {
	copying := sel.where(func(t *fsm.Topic) bool { return sel.view.Copying(t) && t.EffectiveConfig().Compacted })
	if len(copying.topics) == 0 {
		return copying, nil, nil
	}
	byNode, planned := c.askNodes(ctx, &nodev1.GetMirrorErrorsRequest{MirrorId: sel.mirror.ID}), make(map[string]bool)
	for _, t := range copying.topics {
		command, asked := copier.SkipCommand(sel.mirror.Name, t.Name), false
		for _, res := range byNode {
			asked = asked || awaitsConfirmation(res, sel.mirror.Name, t.Name)
		}
		switch named := slices.Contains(patterns, t.Name) || slices.Contains(patterns, regexp.QuoteMeta(t.Name)); {
		case asked && named:
			change, err := c.planConfirmation(ctx, sel, t, n)
			if err != nil {
				return selection{}, nil, err
			}
			if planned[t.Name] = change != nil; change != nil {
				changes = append(changes, change)
			}
		case asked:
			n.Missingf(noticeTopic, t.Name, "keeps waiting for offsets for which the source sends no records; to skip them, name the topic: %s",
				command)
		case named:
			n.Addf(noticeTopic, t.Name, "skips nothing, because its status names no offsets to confirm")
		}
	}
	return copying.where(func(t *fsm.Topic) bool { return planned[t.Name] }), changes, nil
}

// awaitsConfirmation reports whether a node asks for a confirmation for a topic. A node of release 0.5.0 says so only
// in its error, with this fixed wording.
func awaitsConfirmation(res *nodev1.GetMirrorErrorsResponse, mirror, topic string) bool {
	if awaits, reported := res.GetAwaitsConfirmation()[topic]; reported {
		return awaits
	}
	return strings.Contains(res.GetTopics()[topic], "streamhouse mirror resume "+mirror+" --topics "+topic+" --skip")
}

// planConfirmation returns nil if the source is no longer silent.
func (c *Controller) planConfirmation(ctx context.Context, sel selection, t *fsm.Topic, n *source.Notices) (*metav1.ChangeMirror, error) {
	silences, err := c.findSilences(ctx, sel, t)
	if err != nil {
		return nil, err
	}
	copied, skipTo, found := copiedEnds(sel.view, t), make(map[int32]int64), false
	maps.Copy(skipTo, t.Mirror.GetSkipTo())
	for i, e := range silences {
		if e == nil {
			continue
		}
		if skipTo[int32(i)], found = e.End, true; e.End > copied[i] {
			n.Addf(noticeTopic, t.Name, "partition %d skips the offsets %d to %d if the source still sends no records for them", i, e.Offset, e.End-1)
		} else {
			n.Addf(noticeTopic, t.Name, "partition %d continues at offset %d, although the source no longer sends its newest records", i, e.End)
		}
	}
	if !found {
		n.Addf(noticeTopic, t.Name, "skips nothing, because the source sends records again")
		return nil, nil
	}
	change := resumeChange(sel.mirror, &metav1.ChangeMirror_Resume{Skip: true, SkipTo: skipTo}, t)
	change.TimeMs = t.Mirror.GetCaughtUpMs() // The present time would also accept the loss of tombstones.
	return change, nil
}

// findSilences fetches each partition of a topic at the end of its copy, or just before it if the copy has caught up. It
// returns nil for a partition that is not silent there.
func (c *Controller) findSilences(ctx context.Context, sel selection, t *fsm.Topic) ([]*source.SilenceError, error) {
	ends, err := c.sourceOffsets(ctx, sel.where(func(other *fsm.Topic) bool { return other == t }), source.LastStable)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, silenceSearchTimeout)
	defer cancel()
	client, err := c.cfg.Sources.Get(sel.mirror)
	if err != nil {
		return nil, err
	}
	meta, err := client.Metadata(ctx, t.Name)
	if err != nil {
		return nil, err
	}
	silences, copied := make([]*source.SilenceError, t.NumPartitions()), copiedEnds(sel.view, t)
	var probes errgroup.Group
	probes.SetLimit(source.BacklogConnections)
	for i, tp := range partitionsOf(t.Name, t.NumPartitions()) {
		end, confirmed := ends[tp], t.Mirror.GetSkipTo()[tp.Partition]
		if p, _ := sel.view.Partition(t.PartitionIDs[i]); end.Err == nil && (end.Offset <= p.LogStart || end.Offset == confirmed) {
			continue
		}
		probes.Go(func() error {
			target, err := meta.FetchTarget(t, tp.Partition)
			if err = cmp.Or(end.Err, err); err == nil {
				target.Offset = min(copied[i], end.Offset-1)
				_, err = client.FetchOne(ctx, target, 1)
			}
			if e, silent := errors.AsType[*source.SilenceError](err); silent {
				silences[i] = e
				return nil
			}
			return err
		})
	}
	if err := probes.Wait(); err != nil && !slices.ContainsFunc(silences, func(e *source.SilenceError) bool { return e != nil }) {
		return nil, err
	}
	return silences, nil
}
