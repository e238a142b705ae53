package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

// pageJSON is the output of -o json for a page. Its field names, and those of the nested type, are stable.
type pageJSON struct {
	Object      string          `json:"object"`
	SizeBytes   int64           `json:"size_bytes"`
	PartitionID uint64          `json:"partition_id"`
	Entries     []pageEntryJSON `json:"entries"`
}

type pageEntryJSON struct {
	BaseOffset   int64  `json:"base_offset"`
	EndOffset    int64  `json:"end_offset"`
	SizeBytes    uint64 `json:"size_bytes"`
	MaxTimestamp string `json:"max_time"`
	Object       string `json:"object"`
}

// inspectPage shows one copy of a page of the manifest.
func (a *app) inspectPage(ctx context.Context, bucket object.Getter, rawURL, name string, sizeBytes int64, f output.Format) error {
	partitionID, entries, err := page.Inspect(ctx, bucket, name)
	if errors.Is(err, page.ErrCorrupt) {
		return fmt.Errorf("%w; its records stay readable if the other copy is intact, so inspect both NAME.page and NAME.page.copy", err)
	}
	if err != nil {
		return err
	}
	j := pageJSON{Object: rawURL, SizeBytes: sizeBytes, PartitionID: partitionID, Entries: []pageEntryJSON{}}
	rows := a.newTable("OFFSETS", "SIZE", "NEWEST", "OBJECT")
	var objects []string
	for i := range entries {
		e := &entries[i]
		newest := output.Time(time.UnixMilli(e.MaxTimestampMs))
		j.Entries = append(j.Entries, pageEntryJSON{e.BaseOffset, e.EndOffset, e.SizeBytes, newest, e.Object})
		size := output.Bytes(int64(e.SizeBytes)) //nolint:gosec // No segment has 2^63 bytes.
		rows.Add(fmt.Sprintf("%d to %d", e.BaseOffset, e.EndOffset-1), size, newest, e.Object)
		objects = append(objects, e.Object)
	}
	if f == output.Table {
		_, err := fmt.Fprintf(a.stdout, "Page %s, %s, lists %s of partition id %d\nThis copy is intact. The objects that it lists were not read.\n\n",
			name, output.Bytes(sizeBytes), output.Count(len(entries), "segment"), partitionID)
		if err != nil {
			return err
		}
	}
	return output.Write(a.stdout, f, j, rows, objects)
}
