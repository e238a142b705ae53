// Package faultydisk provides a FUSE file system, served by the test process, that fails or delays operations on
// demand. It is a separate package so that only the tests that use it depend on the FUSE library.
package faultydisk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// File operations that a Fault can match.
const (
	Read  = "read"
	Write = "write"
	Sync  = "fsync"
)

// Disk is a file system that can fail or delay reads, writes and fsyncs, and limit its write rate. It requires root,
// Linux and /dev/fuse. It is safe for concurrent use.
type Disk struct {
	// Dir is a directory on the disk.
	Dir string

	rate rateLimit

	mu    sync.Mutex
	fault Fault // guarded by mu
	hits  int   // guarded by mu; operations failed or delayed since Fail
}

// Fault selects file operations and describes how they fail.
type Fault struct {
	// Op is one of Read, Write and Sync; empty matches all three.
	Op string
	// Path matches the files whose path contains it; empty matches all files.
	Path string
	// Delay is applied before the operation.
	Delay time.Duration
	// Err is the error to return. If it is 0, the operation proceeds.
	Err syscall.Errno
}

// New mounts a Disk until the test ends.
func New(tb testing.TB) *Disk {
	tb.Helper()
	dir := tb.TempDir()
	backing, mount := filepath.Join(dir, "backing"), filepath.Join(dir, "mount")
	for _, d := range []string{backing, mount} {
		if err := os.Mkdir(d, 0o700); err != nil {
			tb.Fatal(err)
		}
	}
	root, err := fs.NewLoopbackRoot(backing)
	if err != nil {
		tb.Fatal(err)
	}
	loopback, ok := root.(*fs.LoopbackNode)
	if !ok {
		tb.Fatalf("unexpected type %T for the root of a loopback file system", root)
	}
	d := &Disk{Dir: filepath.Join(mount, "data")}
	server, err := mountPrivately(mount, backing, &faultyNode{loopback, d})
	if err != nil {
		tb.Fatalf("failed to mount the faulty disk, which requires root and /dev/fuse: %v", err)
	}
	tb.Cleanup(func() {
		d.Heal()
		if err := server.Unmount(); err != nil {
			tb.Errorf("unmount %s: %v", mount, err)
			return
		}
		server.Wait()
	})
	return d
}

// mountPrivately mounts a file system whose FUSE device no child process inherits. The library opens the device without
// O_CLOEXEC. If the test were killed, a node would keep the device open while it waits for a response from it, and could
// never exit.
func mountPrivately(dir, name string, root fs.InodeEmbedder) (*fuse.Server, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	server, err := fs.Mount(dir, root, &fs.Options{MountOptions: fuse.MountOptions{
		DirectMountStrict: true, FsName: name, Name: "faulty", DisableXAttrs: true,
	}})
	if err != nil {
		return nil, err
	}
	links, _ := filepath.Glob("/proc/self/fd/*") // The pattern is valid.
	for _, link := range links {
		target, _ := os.Readlink(link) // Other descriptors may be closed meanwhile.
		if fd, err := strconv.Atoi(filepath.Base(link)); err == nil && target == "/dev/fuse" {
			syscall.CloseOnExec(fd)
		}
	}
	return server, nil
}

// Fail applies f to all later operations that match it. It replaces the previous fault.
func (d *Disk) Fail(f Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault, d.hits = f, 0
}

// Heal removes the fault.
func (d *Disk) Heal() { d.Fail(Fault{}) }

// Hits returns the number of operations that failed or were delayed since the last call to Fail.
func (d *Disk) Hits() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hits
}

// inject applies the fault if it matches the operation, and returns the error to report.
func (d *Disk) inject(ctx context.Context, op, path string) syscall.Errno {
	d.mu.Lock()
	f := d.fault
	hit := (f.Err != 0 || f.Delay > 0) && (f.Op == "" || f.Op == op) && strings.Contains(path, f.Path)
	if hit {
		d.hits++
	}
	d.mu.Unlock()
	if !hit {
		return fs.OK
	}
	if f.Delay > 0 {
		timer := time.NewTimer(f.Delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return f.Err
}

// faultyNode is a file or directory of a Disk.
type faultyNode struct {
	*fs.LoopbackNode

	disk *Disk
}

var (
	_ fs.NodeWrapChilder = (*faultyNode)(nil)
	_ fs.NodeOpener      = (*faultyNode)(nil)
	_ fs.NodeCreater     = (*faultyNode)(nil)
	_ fs.NodeFsyncer     = (*faultyNode)(nil)
)

// WrapChild wraps each child node, so that faults apply to the whole tree.
func (n *faultyNode) WrapChild(_ context.Context, ops fs.InodeEmbedder) fs.InodeEmbedder {
	child, ok := ops.(*fs.LoopbackNode)
	if !ok {
		panic(fmt.Sprintf("unexpected type %T for the child of a loopback node", ops))
	}
	return &faultyNode{child, n.disk}
}

func (n *faultyNode) path() string { return n.Path(nil) }

// Open implements fs.NodeOpener.
func (n *faultyNode) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, fuseFlags, errno := n.LoopbackNode.Open(ctx, flags)
	if errno != fs.OK {
		return nil, 0, errno
	}
	return n.wrap(h, n.path()), fuseFlags, fs.OK
}

// Create implements fs.NodeCreater.
func (n *faultyNode) Create(
	ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut,
) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	inode, h, fuseFlags, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	if errno != fs.OK {
		return nil, nil, 0, errno
	}
	return inode, n.wrap(h, filepath.Join(n.path(), name)), fuseFlags, fs.OK
}

func (n *faultyNode) wrap(h fs.FileHandle, path string) fs.FileHandle {
	f, ok := h.(*fs.LoopbackFile)
	if !ok {
		panic(fmt.Sprintf("unexpected type %T for the file handle of a loopback node", h))
	}
	return &faultyFile{f, n.disk, path}
}

// Fsync implements fs.NodeFsyncer. Directories have no faultyFile handle, so their faults are injected here.
func (n *faultyNode) Fsync(ctx context.Context, h fs.FileHandle, flags uint32) syscall.Errno {
	if f, ok := h.(*faultyFile); ok {
		return f.Fsync(ctx, flags)
	}
	return n.disk.inject(ctx, Sync, n.path())
}

// faultyFile is an open file of a Disk.
type faultyFile struct {
	*fs.LoopbackFile

	disk *Disk
	path string
}

// PassthroughFd disables FUSE passthrough, which would let the kernel bypass the faults.
func (f *faultyFile) PassthroughFd() (int, bool) { return 0, false }

// Read injects any matching fault and then reads from the backing file.
func (f *faultyFile) Read(ctx context.Context, buf []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	if errno := f.disk.inject(ctx, Read, f.path); errno != fs.OK {
		return nil, errno
	}
	return f.LoopbackFile.Read(ctx, buf, off)
}

// Write injects any matching fault, waits for the rate limit, and then writes to the backing file.
func (f *faultyFile) Write(ctx context.Context, data []byte, off int64) (uint32, syscall.Errno) {
	if errno := f.disk.inject(ctx, Write, f.path); errno != fs.OK {
		return 0, errno
	}
	<-time.After(f.disk.rate.reserve(time.Now(), len(data))) // Like a real device, the disk ignores signals.
	return f.LoopbackFile.Write(ctx, data, off)
}

// Fsync injects any matching fault and then syncs the backing file.
func (f *faultyFile) Fsync(ctx context.Context, flags uint32) syscall.Errno {
	if errno := f.disk.inject(ctx, Sync, f.path); errno != fs.OK {
		return errno
	}
	return f.LoopbackFile.Fsync(ctx, flags)
}

var errNoHits = errors.New("the disk fault has not affected any operation yet")

// CheckHit returns nil if the fault has affected an operation since the last call to Fail.
func (d *Disk) CheckHit(context.Context) error {
	if d.Hits() == 0 {
		return errNoHits
	}
	return nil
}
