package mirror

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/mirror/verify"
)

// Verify serves VerifyMirror. It reads this cluster's records with reader.
func (c *Controller) Verify(ctx context.Context, reader *fetch.Reader, r *streamhousev1.VerifyMirrorRequest) (*streamhousev1.VerifyMirrorResponse, error) {
	if err := c.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	view := c.meta.View()
	m, err := findMirror(view, r.GetName())
	if err != nil {
		return nil, err
	}
	client, err := c.cfg.Sources.Get(m)
	if err != nil {
		return nil, err
	}
	return verify.Partition(ctx, reader, client, view, r)
}
