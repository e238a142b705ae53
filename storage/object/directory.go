package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/streamhouse/streamhouse/internal/disk"
)

const (
	// temporaryPrefix is the name prefix of files that are being written. No object name starts with it.
	temporaryPrefix = ".tmp-"
	// abandonedAfter is how long a temporary file may go unmodified before it is assumed to belong to a killed process.
	// It is also the interval between checks for such files. An upload that was merely paused for that long fails and
	// is retried.
	abandonedAfter = time.Hour
	// maxPublishAttempts limits how often a Put recreates its directory, which a Delete removes while it is empty.
	maxPublishAttempts = 5
)

// directory is a Bucket that stores objects as files. It writes and syncs a temporary file and then publishes it with
// link(2), which is atomic and fails if the name exists.
type directory struct {
	root string
	// sync makes a file or the entries of a directory durable.
	sync func(path string) error

	mu        sync.Mutex
	durable   map[string]bool // directories whose entry in the parent directory has been synced; guarded by mu
	lastSweep time.Time       // time of the last check for abandoned files; guarded by mu
}

var _ Bucket = (*directory)(nil)

// NewDirectory returns a bucket that stores its objects under root. It creates root if necessary.
func NewDirectory(root string) (Bucket, error) {
	if err := os.MkdirAll(root, 0o750); err != nil {
		return nil, fmt.Errorf("%w: file://%s: %w", ErrDenied, root, err)
	}
	return &mountedDirectory{dir: &directory{root: filepath.Clean(root), sync: disk.Sync, durable: make(map[string]bool)}}, nil
}

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// Put implements Bucket.
func (d *directory) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := errors.Join(ctx.Err(), checkName(name)); err != nil {
		return err
	}
	d.removeAbandoned(time.Now())
	err := d.put(ctx, d.path(name), body, sizeBytes)
	if errors.Is(err, fs.ErrNotExist) { // a parent directory was removed during the write
		return fmt.Errorf("object %s: %w: %w", name, ErrUnavailable, err)
	}
	return fileError(name, err)
}

func (d *directory) put(ctx context.Context, path string, body io.ReadSeeker, sizeBytes int64) error {
	tmp, err := os.CreateTemp(d.root, temporaryPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // the object is published by its link
	if err := writeAll(ctx, tmp, body, sizeBytes); err != nil {
		return err
	}
	for range maxPublishAttempts {
		if err = d.makeParents(filepath.Dir(path)); err == nil {
			err = d.publish(tmp.Name(), path)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

// publish links a file under its final name and syncs the directory. It syncs even if the name already exists, because
// the process that created the name may have died before syncing it.
func (d *directory) publish(tmp, path string) error {
	linkErr := os.Link(tmp, path)
	if linkErr != nil && !errors.Is(linkErr, fs.ErrExist) {
		return linkErr
	}
	err := d.sync(filepath.Dir(path))
	switch {
	case err == nil:
		return linkErr
	case linkErr == nil:
		// A later fsync could succeed without persisting this name, so remove it and let the retry recreate it.
		return errors.Join(err, os.Remove(path))
	default:
		return err
	}
}

// removeAbandoned removes the temporary files of killed processes. It ignores errors, because the next check retries.
func (d *directory) removeAbandoned(now time.Time) {
	d.mu.Lock()
	isDue := now.Sub(d.lastSweep) >= abandonedAfter
	if isDue {
		d.lastSweep = now
		clear(d.durable) // Most of the directories belong to generations that get no more objects.
	}
	d.mu.Unlock()
	if !isDue {
		return
	}
	files, _ := os.ReadDir(d.root) // Put reports an unreadable directory
	for _, f := range files {
		st, err := f.Info()
		if err == nil && strings.HasPrefix(f.Name(), temporaryPrefix) && now.Sub(st.ModTime()).Abs() >= abandonedAfter {
			_ = os.Remove(filepath.Join(d.root, f.Name()))
		}
	}
}

func writeAll(ctx context.Context, f *os.File, body io.ReadSeeker, sizeBytes int64) error {
	_, err := body.Seek(0, io.SeekStart)
	if err == nil {
		var n int64
		if n, err = disk.CopyUncached(f, &contextReader{ctx, limitBody(ctx, body)}); err == nil && n != sizeBytes {
			err = fmt.Errorf("body has %d bytes, expected %d", n, sizeBytes)
		}
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// makeParents creates and syncs the directories of a path, from the top down. It also syncs existing directories,
// because a concurrent Put or a killed process may have created them without syncing.
func (d *directory) makeParents(dir string) error {
	if dir == d.root {
		return nil
	}
	d.mu.Lock()
	isDurable := d.durable[dir]
	d.mu.Unlock()
	if isDurable {
		if _, err := os.Stat(dir); err == nil {
			return nil
		}
	}
	parent := filepath.Dir(dir)
	if err := d.makeParents(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := d.sync(parent); err != nil {
		return err
	}
	d.mu.Lock()
	d.durable[dir] = true
	d.mu.Unlock()
	return nil
}

// contextReader is a reader that fails once its context is done.
type contextReader struct {
	ctx context.Context //nolint:containedctx // used for the duration of one call
	r   io.Reader
}

func (c *contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

// Get implements Bucket.
func (d *directory) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := errors.Join(ctx.Err(), checkName(name)); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, d.wrapError(name, err)
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, errors.Join(fileError(name, err), f.Close())
	}
	var r io.Reader = &contextReader{ctx, f}
	if length >= 0 {
		r = io.LimitReader(r, length)
	}
	return struct {
		io.Reader
		io.Closer
	}{r, f}, nil
}

// Head implements Bucket.
func (d *directory) Head(ctx context.Context, name string) (Attributes, error) {
	if err := errors.Join(ctx.Err(), checkName(name)); err != nil {
		return Attributes{}, err
	}
	st, err := os.Stat(d.path(name))
	if err == nil && st.IsDir() {
		err = fs.ErrNotExist
	}
	if err != nil {
		return Attributes{}, d.wrapError(name, err)
	}
	return Attributes{Name: name, SizeBytes: st.Size(), ModTime: st.ModTime()}, nil
}

// List implements Bucket, with all objects in one page.
func (d *directory) List(ctx context.Context, prefix, _ string) (page []Attributes, next string, err error) {
	if _, err := os.Stat(d.root); err != nil {
		return nil, "", d.wrapError(prefix, err)
	}
	dir := prefix[:max(strings.LastIndexByte(prefix, '/'), 0)]
	err = filepath.WalkDir(d.path(dir), func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed in the meantime, or never existed
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		rel, err := filepath.Rel(d.root, path)
		name := filepath.ToSlash(rel)
		if err != nil || e.IsDir() || strings.HasPrefix(e.Name(), temporaryPrefix) || !strings.HasPrefix(name, prefix) {
			return err
		}
		st, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			page = append(page, Attributes{Name: name, SizeBytes: st.Size(), ModTime: st.ModTime()})
		}
		return err
	})
	if err != nil {
		return nil, "", fileError(prefix, err)
	}
	return page, "", nil
}

// Delete implements Bucket.
func (d *directory) Delete(ctx context.Context, name string) error {
	if err := errors.Join(ctx.Err(), checkName(name)); err != nil {
		return err
	}
	if err := d.wrapError(name, os.Remove(d.path(name))); err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	d.removeEmptyParents(filepath.Dir(d.path(name)))
	return nil
}

// removeEmptyParents removes a directory and its parents for as long as they are empty. Each generation of objects has
// its own directories, which would otherwise stay forever.
func (d *directory) removeEmptyParents(dir string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; dir != d.root && syscall.Rmdir(dir) == nil; dir = filepath.Dir(dir) {
		delete(d.durable, dir)
	}
}

// wrapError is like fileError, but returns ErrUnavailable instead of ErrNotFound if the root directory itself is
// missing.
func (d *directory) wrapError(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if _, rootErr := os.Stat(d.root); rootErr != nil {
			return fmt.Errorf("object %s: %w: %w", name, ErrUnavailable, rootErr)
		}
	}
	return fileError(name, err)
}

// fileError wraps a file system error in the matching Bucket error.
func fileError(name string, err error) error {
	var class error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrExist):
		class = ErrExists
	case errors.Is(err, fs.ErrNotExist):
		class = ErrNotFound
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		class = ErrDenied
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("object %s: %w", name, err)
	default:
		class = ErrUnavailable
	}
	return fmt.Errorf("object %s: %w: %w", name, class, err)
}
