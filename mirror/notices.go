package mirror

import (
	"cmp"
	"fmt"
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
	noticeACL      = "acl"
	noticeSchema   = "schema"
	noticeNode     = "node"
	noticeMetadata = "metadata"
	noticeTypo     = "typo"
	noticeFailure  = "failure"
)

const (
	// maxNoticesPerKind keeps a response small if thousands of topics have the same problem.
	maxNoticesPerKind = 1000
	// maxListed limits the items that one message names.
	maxListed = 10
)

// sortedNotices returns the notices of a response in order of their kinds and names.
func sortedNotices(n source.Notices) source.Notices {
	slices.SortStableFunc(n, func(a, b *streamhousev1.MirrorNotice) int {
		return cmp.Or(strings.Compare(a.GetKind(), b.GetKind()), strings.Compare(a.GetName(), b.GetName()))
	})
	return n.Limited(maxNoticesPerKind)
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
