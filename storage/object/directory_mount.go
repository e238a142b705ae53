package object

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"
)

// ClusterFileName is the name of the object that identifies the cluster that owns a bucket. It is never deleted.
const ClusterFileName = "cluster.json"

// mountedDirectory is a directory whose file system may be unmounted while it is in use. The empty mount point would
// then accept uploads that disappear with the next mount, and would report every object as missing. So once the cluster
// file has been seen, a result counts only if that file exists before and after the operation. A device number would
// not do, because it can change with each mount.
type mountedDirectory struct {
	dir            *directory
	hadClusterFile atomic.Bool
}

func (m *mountedDirectory) checkMount() error {
	_, err := os.Stat(m.dir.path(ClusterFileName))
	if err == nil {
		m.hadClusterFile.Store(true)
	} else if m.hadClusterFile.Load() {
		return fmt.Errorf("%w: %w; check that the file system is mounted", ErrUnavailable, err)
	}
	return nil
}

func (m *mountedDirectory) whileMounted(op func() error) error {
	if err := m.checkMount(); err != nil {
		return err
	}
	err := op()
	return cmp.Or(m.checkMount(), err)
}

// Put implements Bucket.
func (m *mountedDirectory) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	return m.whileMounted(func() error { return m.dir.Put(ctx, name, body, sizeBytes) })
}

// Get implements Bucket.
func (m *mountedDirectory) Get(ctx context.Context, name string, offset, length int64) (r io.ReadCloser, err error) {
	err = m.whileMounted(func() (err error) {
		r, err = m.dir.Get(ctx, name, offset, length)
		return err
	})
	if err != nil && r != nil {
		_ = r.Close()
		return nil, err
	}
	return r, err
}

// Head implements Bucket.
func (m *mountedDirectory) Head(ctx context.Context, name string) (a Attributes, err error) {
	err = m.whileMounted(func() (err error) {
		a, err = m.dir.Head(ctx, name)
		return err
	})
	return a, err
}

// List implements Bucket.
func (m *mountedDirectory) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	err = m.whileMounted(func() (err error) {
		page, next, err = m.dir.List(ctx, prefix, token)
		return err
	})
	return page, next, err
}

// Delete implements Bucket.
func (m *mountedDirectory) Delete(ctx context.Context, name string) error {
	return m.whileMounted(func() error { return m.dir.Delete(ctx, name) })
}
