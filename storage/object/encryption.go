package object

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"path"
	"strings"
)

// ErrEncryptionIgnored means that the object store does not apply the encryption that the URL requests. It wraps
// ErrDenied, because only an operator can fix it.
var ErrEncryptionIgnored error = encryptionIgnoredError{}

type encryptionIgnoredError struct{}

func (encryptionIgnoredError) Error() string {
	return "the object store ignores sse=, so it may store plaintext; " +
		"enable its server-side encryption, or remove sse= and kms_key= from the URL"
}

func (encryptionIgnoredError) Unwrap() error { return ErrDenied }

// RequestsEncryption reports whether the URL of an object store has the parameter sse.
func RequestsEncryption(rawURL string) bool {
	u, err := url.Parse(rawURL)
	return err == nil && u.Query().Has("sse")
}

// ProbeEncryption writes and deletes an object. It returns ErrEncryptionIgnored if the store does not encrypt it as
// requested.
func ProbeEncryption(ctx context.Context, b Bucket) error {
	name := newProbeName()
	if err := put(ctx, b, name, probeBody); err != nil {
		return err
	}
	return b.Delete(ctx, name)
}

func newProbeName() string { return probePrefix + strings.ToLower(rand.Text()) }

// checkEncryption returns nil if the store is known to encrypt objects as requested. A store reveals that only after it
// has stored an object, so the first one must be a probe.
func (b *s3Bucket) checkEncryption(ctx context.Context) error {
	if b.sse == "" || b.sseConfirmed.Load() {
		return nil
	}
	name := path.Join(strings.Trim(b.prefix, "/"), newProbeName())
	encrypted, err := b.putObject(ctx, name, strings.NewReader(probeBody), int64(len(probeBody)))
	if err != nil {
		return err
	}
	_ = b.Delete(ctx, name) // A leftover holds no data.
	if !encrypted {
		return fmt.Errorf("bucket %s: %w", b.bucket, ErrEncryptionIgnored)
	}
	b.sseConfirmed.Store(true)
	return nil
}
