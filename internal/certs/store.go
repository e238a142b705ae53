package certs

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// reloadInterval is how often the files are reread. Modification times and file notifications do not work here,
	// because Kubernetes updates the files by swapping a symlink to their directory.
	reloadInterval = 10 * time.Second
	// sweepInterval is how often the certificates of open connections are rechecked. It limits how long a connection
	// can outlive its certificate.
	sweepInterval = time.Second
)

// Store holds a node's current certificates and gossip keys. It is safe for concurrent use.
type Store struct {
	cfg     Config
	log     *slog.Logger
	metrics metrics

	identity atomic.Pointer[identity]
	keys     atomic.Pointer[keyring]

	mu           sync.Mutex
	watchedConns map[*conn]struct{}     // open connections whose peer presented a certificate
	peerFailures map[string]peerFailure // by the peer's address
}

// Open loads the certificates and gossip keys. An error names the file and says how to fix it.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "tls"), watchedConns: make(map[*conn]struct{})}
	s.peerFailures = make(map[string]peerFailure)
	s.keys.Store(new(keyring))
	if err := cmp.Or(s.loadIdentity(), s.loadKeys()); err != nil {
		return nil, err
	}
	s.register()
	return s, nil
}

// Run reloads the files, and closes connections whose certificates are no longer valid, until ctx is done.
func (s *Store) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { // in a separate goroutine, because reading from a mount may hang
		for pause.For(ctx, reloadInterval) == nil {
			s.reload()
		}
	})
	for pause.For(ctx, pause.Aligned(sweepInterval)) == nil {
		s.sweep(time.Now())
	}
	return nil
}

func (s *Store) reload() {
	for _, load := range []func() error{s.loadIdentity, s.loadKeys} {
		if err := load(); err != nil {
			s.metrics.reloadErrors.Inc()
			s.log.Warn("failed to reload certificates or gossip keys; using the previous ones", "error", err)
		}
	}
}

func (s *Store) loadIdentity() error {
	id, err := readIdentity(&s.cfg.Settings)
	if old := s.identity.Load(); err != nil || old != nil && old.equal(id) {
		return err
	}
	s.identity.Store(id)
	leaf := id.chain[0]
	s.log.Info("loaded certificates", "file", s.cfg.CertFile, "serial", fmt.Sprintf("%X", leaf.SerialNumber),
		"expires", id.nodes.validUntil(id.verified), "cas", len(id.nodes.cas))
	for _, host := range s.missingHosts(id) {
		s.log.Warn("the certificate does not cover a host that this node advertises; clients will reject it", "file", s.cfg.CertFile, "host", host)
	}
	return nil
}

func (s *Store) loadKeys() error {
	if s.cfg.GossipKeyFile == "" {
		return nil
	}
	keys, err := readKeyring(s.cfg.GossipKeyFile)
	if err != nil {
		return err
	}
	if old := s.keys.Swap(&keys); !slices.Equal(old.fingerprints(), keys.fingerprints()) {
		s.log.Info("loaded gossip keys", "file", s.cfg.GossipKeyFile, "fingerprints", keys.fingerprints())
	}
	return nil
}

// watch adds c to the connections that sweep checks, and returns a function that removes it.
func (s *Store) watch(c *conn) (forget func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchedConns[c] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watchedConns, c)
	}
}

// sweep closes connections whose certificate has expired or whose CA is no longer trusted. TLS itself checks this only
// during the handshake.
func (s *Store) sweep(now time.Time) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.watchedConns))
	s.mu.Unlock()
	id := s.identity.Load()
	for _, c := range conns {
		if now.Add(c.closeMargin).After(c.port.trust(id).validUntil(c.chains)) {
			s.log.Info("closing a connection because its certificate is expiring or its CA was removed",
				"port", c.port.protocol.Name, "from", c.RemoteAddr().String(), "subject", c.chains[0][0].Subject.CommonName)
			_ = c.Close() // the connection's owner gets an error on its next read or write
		}
	}
}
