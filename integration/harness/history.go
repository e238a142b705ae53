package harness

import (
	"context"
	"fmt"
	"time"
)

// WaitUploaded waits until the object store has all records that the topic had when it was called.
func (c *Cluster) WaitUploaded(topic string, timeout time.Duration) {
	c.t.Helper()
	ends, err := c.Running()[0].HighWatermarks(c.t.Context(), topic)
	if err != nil {
		c.t.Fatalf("list the high watermarks of %s: %s", topic, Describe(err))
	}
	Eventually(c.t, timeout, "all records of "+topic+" are uploaded", func(ctx context.Context) error {
		described, err := c.TryTopic(ctx, topic)
		if err != nil {
			return err
		}
		for _, p := range described.GetPartitions() {
			if end := ends[p.GetPartition()]; p.GetUploadedEndOffset() < end {
				return fmt.Errorf("partition %d is uploaded up to offset %d of %d", p.GetPartition(), p.GetUploadedEndOffset(), end)
			}
		}
		return nil
	})
}
