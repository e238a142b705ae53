package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/cgroup"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/node/config"
	"github.com/streamhouse/streamhouse/observability"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Check returns the startup errors that can be detected without joining the cluster. It writes no file, binds no port
// and does not lock the data directory, so it can run while the node is running. It does not read the Raft logs, and
// contacts the object store only to verify a requested encryption.
//
// Two conditions are only logged as warnings: a missing directory that this user cannot create, and a listen address
// that does not belong to this machine. Settings are often checked before the machine is set up, or on a different
// machine.
func Check(ctx context.Context, cfg config.Config, log *slog.Logger) error {
	c := checker{cfg, log}
	c.checkListenAddrs()
	if cfg.OnNetwork() && cfg.ChosenSecurity() == "" && readExposure(cfg.DataDir) == exposureTrusted {
		log.Warn("the node last ran on loopback or with --insecure; if the security mode is off, it will not start without --initial-security")
	}
	warnIfMemoryIsShort(&cfg, cgroup.Self().MemoryLimit(), log)
	_, adminErr := cfg.FirstAdmin()
	return errors.Join(c.checkTLS(), c.checkDataDir(), adminErr, c.checkAuditFile(), c.checkTracing(ctx), c.checkObjectStore(ctx), c.checkAdminSocket())
}

type checker struct {
	cfg config.Config
	log *slog.Logger
}

func (c *checker) checkTLS() error {
	if c.cfg.TLS.CertFile == "" {
		return nil
	}
	cfg := c.cfg.Certs()
	cfg.Logger = c.log
	_, err := certs.Open(cfg)
	return err
}

func (c *checker) checkDataDir() error {
	if err := c.checkDir(c.cfg.DataDir); err != nil {
		return fmt.Errorf("--data-dir %s: %w", c.cfg.DataDir, err)
	}
	if err := c.checkDataFiles(); err != nil {
		return fmt.Errorf("--data-dir %s: %w", c.cfg.DataDir, err)
	}
	return disk.ExplainPermission(bootstrap.CheckIdentity(c.cfg.DataDir, c.cfg.NodeID, c.cfg.ClusterName))
}

// checkDataFiles returns an error for the first of the node's files that this user cannot read and write. Such files
// remain after the node was started once as root, or after a restore from a backup. Root can use every file, so it gets
// a warning about a file whose owner is not that of the data directory.
func (c *checker) checkDataFiles() error {
	top, err := os.Stat(c.cfg.DataDir)
	if err != nil {
		return nil //nolint:nilerr // checkDir has reported all that matters about the directory itself
	}
	warned := os.Geteuid() != 0 || disk.Owner(top) == 0
	check := func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == "lost+found" { // A volume may be mounted below the directory.
			return fs.SkipDir
		}
		if err == nil {
			err = usable(path, entry.IsDir())
		}
		if err != nil {
			if errors.Is(err, fs.ErrNotExist) { // A running node deletes files.
				return nil
			}
			return disk.ExplainPermission(err)
		}
		if info, err := entry.Info(); err == nil && !warned && disk.Owner(info) != disk.Owner(top) {
			warned = true
			c.log.Warn("a file belongs to another user than the data directory; repeat the check as the node's user",
				"reason", fmt.Sprintf("%s belongs to uid %d", path, disk.Owner(info)))
		}
		return nil
	}
	for _, name := range []string{"LOCK", "meta/", "shards/"} { // With the slash, WalkDir follows a symbolic link.
		if err := filepath.WalkDir(c.cfg.DataDir+"/"+name, check); err != nil {
			return err
		}
	}
	return nil
}

func usable(path string, isDir bool) error {
	mode := uint32(unix.R_OK | unix.W_OK)
	if isDir {
		mode |= unix.X_OK
	}
	if err := unix.Access(path, mode); err != nil {
		return &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return nil
}

// checkDir checks a directory that the node creates at startup if it is missing.
func (c *checker) checkDir(dir string) error {
	err := writableDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for parent := dir; errors.Is(err, fs.ErrNotExist) && parent != filepath.Dir(parent); {
		parent = filepath.Dir(parent)
		err = writableDir(parent)
	}
	if err != nil {
		c.log.Warn("a directory is missing and this user cannot create it; the systemd unit creates only /var/lib/streamhouse", "directory", dir)
	}
	return nil
}

func writableDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return &fs.PathError{Op: "open", Path: dir, Err: syscall.ENOTDIR}
	}
	return writable(dir)
}

func writable(path string) error {
	if err := unix.Access(path, unix.W_OK); err != nil {
		return disk.ExplainPermission(&fs.PathError{Op: "write", Path: path, Err: err})
	}
	return nil
}

// checkParentDir checks that the node can create a file at path. It skips files in the data directory, which the node
// creates at startup and which is checked separately.
func (c *checker) checkParentDir(path string) error {
	if dir := filepath.Dir(path); dir != filepath.Clean(c.cfg.DataDir) {
		return writableDir(dir)
	}
	return nil
}

func (c *checker) checkAuditFile() error {
	path := c.cfg.AuditFile
	if path == "" {
		return nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = c.checkParentDir(path)
	case err == nil && info.IsDir():
		err = &fs.PathError{Op: "open", Path: path, Err: syscall.EISDIR}
	case err == nil:
		err = writable(path)
	}
	if err != nil {
		return fmt.Errorf("--audit-file: %w", err)
	}
	return nil
}

func (c *checker) checkAdminSocket() error {
	path := c.cfg.AdminSocket
	if path == "" || path == config.NoAdminSocket {
		return nil
	}
	if err := errors.Join(checkSocketPath(path), c.checkParentDir(path)); err != nil {
		return fmt.Errorf("--admin-socket: %w", err)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("--admin-socket: %s exists and is not a socket", path)
	}
	return nil
}

// checkTracing checks the OTEL_ variables. The exporter connects only when it has spans to send.
func (c *checker) checkTracing(ctx context.Context) error {
	tracing, err := observability.NewTracing(ctx, c.cfg.NodeID)
	if err != nil {
		return err
	}
	tracing.WarnIfPlaintext(c.log)
	return tracing.Close() //nolint:contextcheck // Close has its own timeout
}

func (c *checker) checkObjectStore(ctx context.Context) error {
	dir, err := object.CheckURL(ctx, c.cfg.ObjectStore, object.WithLogger(c.log))
	if dir != "" {
		err = c.checkDir(dir)
	}
	if err == nil && object.RequestsEncryption(c.cfg.ObjectStore) {
		var b object.Bucket
		if b, err = object.Open(ctx, c.cfg.ObjectStore); err == nil {
			err = checkEncryption(ctx, b, c.cfg.ObjectStore, c.log)
		}
	}
	if err != nil {
		return fmt.Errorf("--object-store %s: %w", object.Redact(c.cfg.ObjectStore), err)
	}
	return nil
}

const encryptionProbeTimeout = 5 * time.Second

// checkEncryption returns an error if the object store ignores the encryption that its URL requests. A store that is
// unavailable passes, because the bucket repeats the check before it stores any data.
func checkEncryption(ctx context.Context, b object.Bucket, storeURL string, log *slog.Logger) error {
	if !object.RequestsEncryption(storeURL) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, encryptionProbeTimeout)
	defer cancel()
	err := object.ProbeEncryption(ctx, b)
	if err == nil || errors.Is(err, object.ErrEncryptionIgnored) {
		return err
	}
	log.Warn("failed to verify that the object store applies sse; the node verifies it before its first upload", "reason", err.Error())
	return nil
}

func (c *checker) checkListenAddrs() {
	local, err := net.InterfaceAddrs()
	if err != nil { // a sandbox may deny the query
		return
	}
	addrs := []string{c.cfg.GRPCAddr, c.cfg.HTTPAddr, c.cfg.RaftAddr, c.cfg.GossipAddr}
	for _, addr := range c.cfg.KafkaAddr {
		addrs = append(addrs, addr)
	}
	for _, addr := range addrs {
		ip := net.ParseIP((&url.URL{Host: addr}).Hostname())
		if ip == nil || ip.IsLoopback() || ip.IsUnspecified() {
			continue
		}
		if !slices.ContainsFunc(local, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip) }) {
			c.log.Warn("listen address does not belong to this machine, so the node would fail to start here", "listen_addr", addr)
		}
	}
}
