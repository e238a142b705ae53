package console

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// nginxMain runs nginx as one process that writes only below its prefix directory.
const nginxMain = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	%s
}`

// startProxied starts a node that enforces ACLs, and returns the URLs of three proxies in front of it. One has the
// configuration from the manual, and each of the others has a mistake that the manual warns of.
func startProxied(t *testing.T, root string) map[string]string {
	t.Helper()
	const prefix = "/streamhouse"
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: map[string]string{
		"http-api": "true", "http-path-prefix": prefix, "shards": "1", "disk-min-free": "0",
	}})
	c.Start()
	c.WaitInSync(timeout)
	page, err := os.ReadFile(filepath.Join(root, "docs", "operating", "reverse-proxy.md"))
	require.NoError(t, err)
	_, example, _ := strings.Cut(string(page), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	files, admin := c.Nodes[0].TLSFlags(), c.UserFiles()
	example = strings.NewReplacer(
		"/etc/nginx/site.crt", files["tls-cert-file"], "/etc/nginx/site.key", files["tls-key-file"],
		"/etc/nginx/streamhouse-ca.crt", admin.CA, "node.prod.streamhouse", harness.NodeName,
	).Replace(regexp.MustCompile(`\S+:8080`).ReplaceAllString(example, c.Nodes[0].HTTPAddr))
	const listen = "listen 443 ssl;"
	require.Contains(t, example, listen)
	start := func(options string) string {
		addr := harness.FreeAddr(t)
		startNginx(t, addr, strings.Replace(example, listen, "listen "+addr+options, 1))
		return addr + prefix
	}
	return map[string]string{
		"secure":     "https://" + start(" ssl;"),
		"plain":      "http://" + start(";"),
		"privileged": "https://" + start(fmt.Sprintf(" ssl; proxy_ssl_certificate %q; proxy_ssl_certificate_key %q;", admin.Cert, admin.Key)),
	}
}

func startNginx(t *testing.T, addr, config string) {
	t.Helper()
	path, err := exec.LookPath("nginx")
	if err != nil {
		path = "/usr/sbin/nginx" // Debian's, which only root has in its PATH
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxMain, config), 0o600))
	p := harness.Start(t, harness.Command{Name: "nginx", Path: path, Args: []string{"-p", dir, "-c", "nginx.conf"}, LogPath: filepath.Join(dir, "log")})
	harness.Eventually(t, timeout, "nginx listens", func(ctx context.Context) error {
		require.True(t, p.Running(), p.LogTail())
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
