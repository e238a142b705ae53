package page

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Inspect returns all entries of one copy of a page, and the id of their partition. It verifies the copy's checksum,
// but cannot tell whether the manifest refers to the page.
func Inspect(ctx context.Context, b object.Getter, name string) (partitionID uint64, _ []fsm.PageEntry, _ error) {
	data, err := object.RangeReader{Getter: b}.ReadRange(ctx, name, 0, maxBytes)
	if err != nil {
		return 0, nil, fmt.Errorf("read page %s: %w", name, err)
	}
	partitionID, entries, err := fsm.ReadAnyPage(bytes.NewReader(data))
	if err != nil {
		return 0, nil, fmt.Errorf("%s: %w: %s", name, ErrCorrupt, strings.TrimPrefix(err.Error(), fsm.ErrSnapshotCorrupt.Error()+": "))
	}
	return partitionID, entries, nil
}
