package issue

import (
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/disk"
)

const (
	certExt = ".crt"
	keyExt  = ".key"
)

var (
	nameRule = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,64}$`)
	hostRule = regexp.MustCompile(`^(\*\.)?[a-zA-Z0-9_-]+(\.[a-zA-Z0-9_-]+)*$`)
)

// Dir is a directory that holds the certificates and keys of a cluster.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// NodeFlags returns the server flags that make a node use the files, keyed by flag name.
func (d Dir) NodeFlags() map[string]string {
	return map[string]string{
		"tls-ca-file": d.path("ca.crt"), "tls-cert-file": d.path("node.crt"), "tls-key-file": d.path("node.key"), "gossip-key-file": d.path("gossip.key"),
	}
}

// User returns the paths of a user's files.
func (d Dir) User(name string) certs.ClientFiles {
	return certs.ClientFiles{CA: d.path("ca.crt"), Cert: d.path("user-" + name + certExt), Key: d.path("user-" + name + keyExt)}
}

// Request describes the certificates to issue.
type Request struct {
	// ClusterName defaults to the name in the existing node certificate, or to "streamhouse" if there is none.
	ClusterName string
	// Hosts are added to the hosts in the existing node certificate.
	Hosts    []string
	Users    []string
	ValidFor time.Duration
}

// Validate returns an error that names the first invalid flag.
func (r *Request) Validate() error {
	for _, host := range r.Hosts {
		if net.ParseIP(host) == nil && !hostRule.MatchString(host) {
			return fmt.Errorf("--host %q: must be an IP address or a DNS name in ASCII, without a port", host)
		}
	}
	for _, user := range r.Users {
		if !nameRule.MatchString(user) {
			return fmt.Errorf("user %q: must match %s", user, nameRule)
		}
	}
	if r.ClusterName != "" && !nameRule.MatchString(r.ClusterName) {
		return fmt.Errorf("--cluster-name %q: must match %s", r.ClusterName, nameRule)
	}
	if r.ValidFor <= 0 {
		return fmt.Errorf("--valid-for %s: must be positive", r.ValidFor)
	}
	return nil
}

// Issue writes new key pairs for the nodes and the users, and returns their expiry time. It creates the CA and the
// gossip key if they are missing.
func (d Dir) Issue(r Request) (expires time.Time, err error) {
	if err := d.create(); err != nil {
		return expires, err
	}
	ca, err := d.readCA()
	if err != nil {
		return expires, err
	}
	names, err := d.NodeNames()
	if err != nil {
		return expires, err
	}
	if d.Lacks("gossip.key") {
		if err := disk.WriteFile(d.path("gossip.key"), []byte(GossipKey()), 0o600); err != nil {
			return expires, err
		}
	}
	if r.ClusterName != "" {
		names[0] = certs.DefaultNodeName(r.ClusterName)
	}
	if _, err := d.IssueUsers(r); err != nil {
		return expires, err
	}
	node, err := ca.Node(names[0], slices.Concat(names[1:], r.Hosts), r.ValidFor)
	if err != nil {
		return expires, err
	}
	return node.Cert.NotAfter, node.Write(d.path("node"))
}

// IssueUsers writes new key pairs for the users only, and returns their expiry time.
func (d Dir) IssueUsers(r Request) (expires time.Time, err error) {
	ca, err := d.readCA()
	if err != nil {
		return expires, err
	}
	for _, name := range r.Users {
		user, err := ca.User(name, r.ValidFor)
		if err != nil {
			return expires, err
		}
		if err := user.Write(d.path("user-" + name)); err != nil {
			return expires, err
		}
		expires = user.Cert.NotAfter
	}
	return expires, nil
}

// Users returns the names of the users who have a certificate in the directory.
func (d Dir) Users() (names []string) {
	files, _ := fs.Glob(os.DirFS(string(d)), "user-*"+certExt) // fails only for a malformed pattern
	for _, f := range files {
		names = append(names, strings.TrimSuffix(strings.TrimPrefix(f, "user-"), certExt))
	}
	return names
}

// Lacks reports whether the directory has no file of that name.
func (d Dir) Lacks(name string) bool {
	_, err := os.Lstat(d.path(name))
	return errors.Is(err, fs.ErrNotExist)
}

// create creates the directory if it is missing. It creates a CA only if the directory has neither CA files nor a node
// certificate.
func (d Dir) create() error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	if !d.Lacks("ca.crt") || !d.Lacks("ca.key") || !d.Lacks("node.crt") {
		return nil
	}
	ca, err := NewCA()
	if err != nil {
		return err
	}
	return ca.Write(d.path("ca"))
}

// readCA returns the signing CA, which is the first one in ca.crt.
func (d Dir) readCA() (*Pair, error) {
	if d.Lacks("ca.crt") {
		return nil, fmt.Errorf("%s has no ca.crt; pass another --dir, or run streamhouse tls init in an empty directory", d)
	}
	pair, err := tls.LoadX509KeyPair(d.path("ca.crt"), d.path("ca.key"))
	if err != nil {
		return nil, fmt.Errorf("failed to load the CA in %s: %w; restore its files, or replace it with streamhouse tls add-ca", d, err)
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		return nil, fmt.Errorf("the CA in %s has expired; replace it with streamhouse tls add-ca", d)
	}
	return &Pair{pair.Leaf, pair.PrivateKey.(crypto.Signer)}, nil
}

// NodeNames returns the DNS name that identifies nodes, followed by the hosts in the node certificate. Without a
// certificate, it returns the defaults.
func (d Dir) NodeNames() ([]string, error) {
	if d.Lacks("node.crt") {
		return []string{certs.DefaultNodeName("streamhouse"), "localhost", "127.0.0.1", "::1"}, nil
	}
	chain, err := certs.ReadCertificates(d.path("node.crt"))
	if err != nil {
		return nil, err
	}
	names := chain[0].DNSNames
	if len(names) == 0 {
		return nil, fmt.Errorf("%s is not a node certificate; remove it", d.path("node.crt"))
	}
	for _, ip := range chain[0].IPAddresses {
		names = append(names, ip.String())
	}
	return names, nil
}

// AddCA creates a new CA that signs all future certificates. The existing CAs remain in ca.crt, after the new one. It
// returns the path of a copy of the previous key, or "" if the directory lacked that key.
func (d Dir) AddCA() (previousKey string, _ error) {
	old, err := certs.ReadCertificates(d.path("ca.crt"))
	if err != nil {
		return "", err
	}
	ca, err := NewCA()
	if err != nil {
		return "", err
	}
	if !d.Lacks("ca.key") {
		if previousKey, err = d.copyCAKey(); err != nil {
			return "", err
		}
	}
	return previousKey, ca.Write(d.path("ca"), old...)
}

// copyCAKey copies ca.key to the first unused name of ca.key.1, ca.key.2 and so on, and returns that path.
func (d Dir) copyCAKey() (string, error) {
	key, err := os.ReadFile(d.path("ca.key"))
	if err != nil {
		return "", err
	}
	for n := 1; ; n++ {
		if name := fmt.Sprintf("ca.key.%d", n); d.Lacks(name) {
			return d.path(name), disk.WriteFile(d.path(name), key, 0o600)
		}
	}
}
