package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Loss is the effect of a crash on unsynced writes.
type Loss int

const (
	// LoseNone means that only the process crashed, so the files are unchanged. The disk of the next incarnation
	// inherits the unsynced writes.
	LoseNone Loss = iota
	// LoseAll means that all unsynced writes are lost.
	LoseAll
	// LoseRandom means that each unsynced write is kept, lost or torn, at random.
	LoseRandom
)

// String describes what happens to unsynced writes.
func (l Loss) String() string { return [...]string{"kept", "lost", "torn"}[l] }

// Crash turns the disk off, copies its files to a new directory, and leaves the copies in the state that a crash would
// leave them in. It returns how many writes were lost or torn. All other goroutines in the bubble must be blocked (see
// synctest.Wait).
func (d *Disk) Crash(to string, loss Loss) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
	d.wakeLocked()
	if err := copyTree(d.dir, to); err != nil {
		return 0, fmt.Errorf("copy %s: %w", d.dir, err)
	}
	if loss == LoseNone {
		d.keptDir = to
		return 0, nil
	}
	defer clear(d.files) // after a power cut, no unsynced writes remain
	n := 0
	for path, s := range d.files {
		rel, err := filepath.Rel(d.dir, path)
		if err != nil || strings.HasPrefix(rel, "..") {
			return n, fmt.Errorf("%s is not inside %s", path, d.dir)
		}
		undone, err := d.undoWrites(filepath.Join(to, rel), s, loss)
		if err != nil {
			return n, err
		}
		n += undone
	}
	return n, nil
}

// undoWrites undoes a file's unsynced writes as loss specifies, newest first. It returns how many writes were lost or
// torn.
func (d *Disk) undoWrites(path string, s *fileState, loss Loss) (int, error) {
	undos := slices.Concat(s.dropped, s.unsynced)
	if len(undos) == 0 {
		return 0, nil
	}
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
		return 0, nil // the file has since been removed or renamed
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	n := 0
	for i := len(undos) - 1; i >= 0 && err == nil; i-- {
		u := undos[i]
		if loss == LoseRandom {
			switch d.rand.IntN(3) {
			case 0:
				continue
			case 1: // the end of the write is missing
				keep := d.tornLength(u)
				u.offset, u.old = u.offset+int64(keep), u.old[keep:]
			}
		}
		n++
		_, err = f.WriteAt(u.old, u.offset)
	}
	return n, errors.Join(err, f.Close())
}

// sectorBytes is the size of a sector, which is written atomically.
const sectorBytes = 512

// tornLength chooses how many bytes of a write reached the disk. The write is torn at a sector boundary.
func (d *Disk) tornLength(u undo) int {
	first := sectorBytes - int(u.offset%sectorBytes)
	if first >= len(u.old) {
		return 0
	}
	// A long write to the log may be one small entry that is followed by zeros, so half of the tears are near the start.
	const earlySectors = 4
	sectors := (len(u.old)-first-1)/sectorBytes + 1
	if sectors > earlySectors && d.rand.IntN(2) == 0 {
		sectors = earlySectors
	}
	return first + sectorBytes*d.rand.IntN(sectors)
}
