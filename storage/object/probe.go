package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// probePrefix is the name prefix of the objects that the probes create.
const probePrefix = "probe/"

// Probe checks that an object store is reachable and supports writes, listings, ranged reads and deletes. It also
// checks that the store does not overwrite objects. It deletes the object that it creates. A permanent error (see
// MayRetry) describes what to fix.
func Probe(ctx context.Context, b Bucket) error {
	name := newProbeName()
	if err := put(ctx, b, name, probeBody); err != nil {
		return fmt.Errorf("cannot write to the object store: %w", err)
	}
	err := probeObject(ctx, b, name)
	if delErr := b.Delete(ctx, name); delErr != nil && err == nil {
		err = fmt.Errorf("cannot delete from the object store: %w", delErr)
	}
	return err
}

// The sizes of the object of ProbeAccess. The minimum fills several packets, so that the probe fails on a path that drops
// full ones.
const (
	minAccessProbeBytes = 16 << 10
	maxAccessProbeBytes = 4 << 20
)

// ProbeAccess checks that a running node can write an object of about the given size, and read a range of it. It
// also reads from the object named records, unless that is empty, because other permissions may apply to it.
func ProbeAccess(ctx context.Context, b Bucket, nodeID string, sizeBytes int, records string) error {
	name := probePrefix + "node-" + nodeID
	body := strings.Repeat("-", min(max(sizeBytes, minAccessProbeBytes), maxAccessProbeBytes))
	if err := put(ctx, b, name, body); err != nil && !errors.Is(err, ErrExists) {
		return fmt.Errorf("cannot write to the object store: %w", err)
	}
	defer func() { _ = b.Delete(ctx, name) }() // At most one object remains for each node, until its next probe.
	if _, err := probeRead(ctx, b, name, 0, minAccessProbeBytes); err != nil || records == "" {
		return err
	}
	if _, err := probeRead(ctx, b, records, 0, minAccessProbeBytes); !responded(err) { // It may have been deleted.
		return err
	}
	return nil
}

// The two probe bodies have the same size and differ only in content.
const probeBody, otherBody = "streamhouse probe", "streamhouse other"

func put(ctx context.Context, b Bucket, name, body string) error {
	return b.Put(ctx, name, strings.NewReader(body), int64(len(body)))
}

func probeObject(ctx context.Context, b Bucket, name string) error {
	// Check the object's contents instead of the result of Put. After a lost response, WithRetry reports success for
	// any existing object of the same size.
	if err := put(ctx, b, name, otherBody); err != nil && !errors.Is(err, ErrExists) {
		return fmt.Errorf("cannot write to the object store: %w", err)
	}
	complete, err := probeRead(ctx, b, name, 0, -1)
	if err != nil {
		return err
	}
	if complete != probeBody {
		return errors.New("object store overwrites existing objects; StreamHouse requires support for If-None-Match")
	}
	part, err := probeRead(ctx, b, name, 5, 4)
	if err != nil {
		return err
	}
	if part != probeBody[5:9] {
		return fmt.Errorf("object store does not support ranged reads: requested 4 bytes, got %d", len(part))
	}
	listed := false
	err = Walk(ctx, b, probePrefix, func(a Attributes) error {
		listed = listed || a.Name == name
		return nil
	})
	if err != nil {
		return fmt.Errorf("cannot list the object store (in S3, this requires the s3:ListBucket permission): %w", err)
	}
	if !listed {
		return fmt.Errorf("%w: an object that was just written is missing from the listing", ErrUnavailable)
	}
	return nil
}

func probeRead(ctx context.Context, b Bucket, name string, offset, length int64) (string, error) {
	r, err := b.Get(ctx, name, offset, length)
	if err != nil {
		return "", fmt.Errorf("cannot read from the object store: %w", err)
	}
	got, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return "", fmt.Errorf("cannot read from the object store: %w: %w", ErrUnavailable, err)
	}
	return string(got), nil
}
