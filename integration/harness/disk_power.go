package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// PowerDisk is a loop-mounted file system that can simulate a full disk or a power failure. Only fsynced data survives
// a power failure. PowerDisk requires root, Linux, and mkfs.xfs and xfs_io from xfsprogs.
type PowerDisk struct {
	// Dir is a directory on the disk.
	Dir string

	image, mount string
}

// minPowerDiskBytes is the smallest size that mkfs.xfs accepts.
const minPowerDiskBytes = 300 << 20

// NewPowerDisk creates a disk of the given size, but at least 300 MiB, and mounts it until the test ends. The image
// file is sparse.
func NewPowerDisk(tb testing.TB, bytes int64) *PowerDisk {
	tb.Helper()
	if os.Geteuid() != 0 {
		tb.Fatal("simulating a power failure requires root; run the integration tests as root")
	}
	dir := tb.TempDir()
	d := &PowerDisk{image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "mount")}
	d.Dir = filepath.Join(d.mount, "data")
	if err := errors.Join(
		createSparse(d.image, max(bytes, minPowerDiskBytes)), os.Mkdir(d.mount, 0o700), command("mkfs.xfs", "-q", d.image), d.attach(),
	); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := d.detach(); err != nil {
			tb.Error(err)
		}
	})
	return d
}

// attach mounts the image through a new loop device. If any process has created a mount namespace in the meantime, the file
// system that Cut has shut down lives on in it, and mount's own loop option would return that one.
func (d *PowerDisk) attach() error {
	const script = `dev=$(losetup --find --show "$1") || exit; mount -t xfs -o nouuid "$dev" "$2"; status=$?; losetup --detach "$dev"; exit $status`
	return command("sh", "-c", script, "sh", d.image, d.mount) // The device is released with its last mount.
}

func (d *PowerDisk) detach() error { return command("umount", d.mount) }

// Cut simulates a power failure. All later operations fail, and data that was not fsynced is lost. Stop the processes
// that use the disk, and then call Restore.
func (d *PowerDisk) Cut() error { return command("xfs_io", "-x", "-c", "shutdown", d.mount) }

// Restore remounts the disk with the data that was fsynced before Cut. All files on the disk must be closed.
func (d *PowerDisk) Restore() error { return errors.Join(d.detach(), d.attach()) }

// filler returns the path of the file that Fill writes.
func (d *PowerDisk) filler() string { return filepath.Join(d.mount, "filler") }

// fillMarginBytes is the space that Fill consumes with writes rather than fallocate, because the file system needs some
// space for the metadata of a large file.
const fillMarginBytes = 4 << 20

// Fill fills the disk until the free space is down to approximately leave bytes.
func (d *PowerDisk) Fill(leave int64) error {
	free, err := d.freeBytes()
	if err != nil {
		return err
	}
	if bulk := free - max(leave, fillMarginBytes); bulk > 0 {
		if err := command("fallocate", "-l", fmt.Sprint(bulk), d.filler()); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(d.filler(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	block := make([]byte, 16<<10)
	for err == nil && free > leave {
		if _, err = f.Write(block); err == nil {
			free, err = d.freeBytes()
		}
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = nil // A full disk is the goal.
	}
	return errors.Join(err, f.Close())
}

// freeBytes returns the number of bytes available for writing.
func (d *PowerDisk) freeBytes() (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(d.mount, &st); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", d.mount, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil //nolint:unconvert // the type of Bsize differs between systems
}

// Free releases the space that Fill used.
func (d *PowerDisk) Free() error {
	if err := os.Remove(d.filler()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
