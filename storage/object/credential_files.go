package object

import (
	"crypto/sha256"
	"os"
	"sync"
	"time"
)

// changeWindow is how long after a change of the credential files a rejection may still be one of the previous
// credentials.
const changeWindow = time.Minute

// credentialFiles detects changes of the files from which credentials come. It compares contents, because Kubernetes
// swaps symbolic links, and a modification time depends on a clock. It is safe for concurrent use.
type credentialFiles struct {
	paths []string
	// required is set if all files existed at the start.
	required bool

	mu        sync.Mutex
	seen      [sha256.Size]byte
	changedAt time.Time
}

// watchCredentialFiles ignores empty paths. The files need not exist.
func watchCredentialFiles(paths ...string) *credentialFiles {
	f := &credentialFiles{paths: paths}
	f.seen, f.required = f.digest()
	return f
}

// digest returns a hash of all files. complete is false if one of them is unreadable or empty.
func (f *credentialFiles) digest() (sum [sha256.Size]byte, complete bool) {
	complete = true
	for _, path := range f.paths {
		if path != "" {
			data, err := os.ReadFile(path)
			sum, complete = sha256.Sum256(append(sum[:], data...)), complete && err == nil && len(data) > 0
		}
	}
	return sum, complete
}

// changedRecently reports whether a call within changeWindow, including this one, has found a change.
func (f *credentialFiles) changedRecently() bool {
	sum, _ := f.digest()
	f.mu.Lock()
	defer f.mu.Unlock()
	if sum != f.seen {
		f.seen, f.changedAt = sum, time.Now()
	}
	return time.Since(f.changedAt) < changeWindow
}

// incomplete reports whether a file that existed at the start is missing or empty, as it can be during a rotation.
func (f *credentialFiles) incomplete() bool {
	_, complete := f.digest()
	return f.required && !complete
}
