package source

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// maxSecretBytes limits a secret, and each file that it names.
const maxSecretBytes = 1 << 20

// secretName excludes paths, and the hidden entries of a Kubernetes volume.
var secretName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,127}$`) })

// secret is a loaded secret. The zero value stands for a mirror without one.
type secret struct {
	name, dir string
	values    map[string]string
	hosts     hostList
	// mechanism is the name of login, which is nil without SASL.
	mechanism string
	login     sasl.Mechanism
	// tls is nil for plaintext connections to the brokers.
	tls, registryTLS *tls.Config
	// digest changes with the content of any of the secret's files.
	digest [sha256.Size]byte
}

// loadSecret reads the secret of a spec that has passed ValidateSpec.
func loadSecret(dir, name string) (*secret, error) {
	s := &secret{name: name, dir: dir}
	if name == "" {
		return s, nil
	}
	if dir == "" {
		return nil, Errorf("secret %s: the node was started without --mirror-secrets-dir", name)
	}
	if err := s.load(); err != nil {
		return nil, Errorf("secret %s: %w", name, err)
	}
	return s, nil
}

func (s *secret) load() error {
	data, err := s.readFile(s.name)
	if err != nil {
		return fmt.Errorf("%w in --mirror-secrets-dir", err)
	}
	if s.values, err = parseSecret(string(data)); err != nil {
		return err
	}
	if s.hosts, err = parseHosts(s.values["hosts"]); err != nil {
		return err
	}
	user, password := s.values["user"], s.values["password"]
	switch s.mechanism = strings.ToUpper(s.values["mechanism"]); s.mechanism {
	case "":
	case "PLAIN":
		s.login = plain.Auth{User: user, Pass: password}.AsMechanism()
	case "SCRAM-SHA-256":
		s.login = scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		s.login = scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	default:
		return errors.New("mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	if s.values["tls"] != "false" {
		if s.tls, err = s.loadTLS("tls-ca", "tls-cert", "tls-key"); err != nil {
			return err
		}
	}
	s.registryTLS, err = s.loadTLS("registry-tls-ca", "registry-tls-cert", "registry-tls-key")
	return err
}

// loadTLS reads the files that three keys name.
func (s *secret) loadTLS(ca, cert, key string) (*tls.Config, error) {
	files := make(map[string][]byte)
	for _, name := range []string{ca, cert, key} {
		if path := s.values[name]; path != "" {
			data, err := s.readFile(path)
			if err != nil {
				return nil, fmt.Errorf("read the file of %s: %w", name, err)
			}
			files[name] = bytes.TrimPrefix(data, []byte(byteOrderMark))
		}
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if data, ok := files[ca]; ok {
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(data) {
			return nil, fmt.Errorf("the file of %s has no certificate in PEM format", ca)
		}
	}
	if data, ok := files[cert]; ok {
		pair, err := tls.X509KeyPair(data, files[key])
		if err != nil {
			return nil, fmt.Errorf("the files of %s and %s must have a certificate and its unencrypted key in PEM format", cert, key)
		}
		// With Certificates, Go would withhold one from an issuer that the server does not list, and connect anonymously.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return cfg, nil
}

// readFile returns a file, and adds it to the digest. It follows symbolic links, which Kubernetes uses for all files of a
// volume. Its errors omit the path, because someone may have pasted a key in its place.
func (s *secret) readFile(path string) (data []byte, err error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(s.dir, path)
	}
	info, err := os.Stat(path)
	if err == nil {
		if !info.Mode().IsRegular() || info.Size() > maxSecretBytes {
			return nil, fmt.Errorf("expected a regular file of at most %d bytes", maxSecretBytes)
		}
		data, err = os.ReadFile(filepath.Clean(path))
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, e.Err
	}
	s.digest = sha256.Sum256(append(s.digest[:], data...))
	return data, err
}
