package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// Kinds of notice; see streamhouse.v1.MirrorNotice.
const (
	noticeTopic    = "topic"
	noticeConfig   = "config"
	noticeGroup    = "group"
	noticeSchema   = "schema"
	noticeNode     = "node"
	noticeMetadata = "metadata"
	noticeFailure  = "failure"
)

const (
	// maxNoticesPerKind keeps a response small if thousands of topics have the same problem.
	maxNoticesPerKind = 1000
	// maxListed limits the items that one message names.
	maxListed = 10
)

type notices []*streamhousev1.MirrorNotice

func (n *notices) addf(kind, name, format string, args ...any) {
	*n = append(*n, &streamhousev1.MirrorNotice{Kind: kind, Name: source.Printable(name), Message: source.Printable(fmt.Sprintf(format, args...))})
}

// sorted returns the notices in order of their kinds and names, and counts those above maxNoticesPerKind instead of
// listing them.
func (n *notices) sorted() (out notices) {
	byKind := make(map[string]notices)
	for _, notice := range *n {
		byKind[notice.GetKind()] = append(byKind[notice.GetKind()], notice)
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		list := byKind[kind]
		slices.SortStableFunc(list, func(a, b *streamhousev1.MirrorNotice) int { return strings.Compare(a.GetName(), b.GetName()) })
		if out = append(out, list[:min(len(list), maxNoticesPerKind)]...); len(list) > maxNoticesPerKind {
			out.addf(kind, "", "%d more notices of this kind are not listed", len(list)-maxNoticesPerKind)
		}
	}
	return out
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return source.Printable(err.Error())
}

// listOf joins the first items, and counts the others.
func listOf(items []string, separator string) string {
	if len(items) <= maxListed {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(items[:maxListed], separator), separator, len(items)-maxListed)
}
