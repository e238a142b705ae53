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

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// nginxMain runs nginx as one process that writes only below its prefix directory.
const nginxMain = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	%s
}`

// startProxied starts a node that enforces ACLs, and returns a token and the URLs of three proxies in front of it.
// One has the configuration from the manual, one lacks TLS, and one has the administrator's certificate.
func startProxied(t *testing.T, root string) map[string]string {
	t.Helper()
	const prefix = "/streamhouse"
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: map[string]string{
		"http-api": "true", "http-path-prefix": prefix, "shards": "1", "disk-min-free": "0",
	}})
	c.Start()
	c.WaitInSync(timeout)
	example, admin := exampleConfig(t, c, root, "nginx"), c.UserFiles()
	const listen = "listen 443 ssl;"
	require.Contains(t, example, listen)
	start := func(options string) string {
		addr := harness.FreeAddr(t)
		startNginx(t, addr, strings.Replace(example, listen, "listen "+addr+options, 1))
		return addr + prefix
	}
	token, _, err := client.NewAdmin(c.Client(client.Config{})).CreateToken(t.Context(), "test", "", 0)
	require.NoError(t, err)
	return map[string]string{
		"token":      token,
		"secure":     "https://" + start(" ssl;"),
		"plain":      "http://" + start(";"),
		"privileged": "https://" + start(fmt.Sprintf(" ssl; proxy_ssl_certificate %q; proxy_ssl_certificate_key %q;", admin.Cert, admin.Key)),
	}
}

// exampleConfig returns the configuration in a section of the manual, with the addresses and files of the first node.
func exampleConfig(t *testing.T, c *harness.Cluster, root, section string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs", "operating", "reverse-proxy.md"))
	require.NoError(t, err)
	_, example, _ := strings.Cut(string(page), "## "+section+"\n")
	_, example, _ = strings.Cut(example, "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	n := c.Nodes[0]
	return strings.NewReplacer(
		"/etc/nginx/site.crt", n.TLSFlags()["tls-cert-file"], "/etc/nginx/site.key", n.TLSFlags()["tls-key-file"],
		"/etc/nginx/streamhouse-ca.crt", c.UserFiles().CA, "node.prod.streamhouse", harness.NodeName,
		"NODE:8080", n.HTTPAddr, "NODE:50051", n.GRPCAddr,
	).Replace(regexp.MustCompile(`n\d\.example\.com`).ReplaceAllString(example, "NODE"))
}

func TestProduceStreamThroughNginx(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: map[string]string{"client-anonymous": "true", "shards": "1", "disk-min-free": "0"}})
	c.CreateTopic("t", 1, nil)
	const writes = 8
	acknowledged := func(config string) int {
		addr := harness.FreeAddr(t)
		require.Contains(t, config, "listen 50051")
		startNginx(t, addr, strings.Replace(config, "listen 50051", "listen "+addr, 1))
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		stream, err := harness.Dial(t, addr, c.Credentials()).ProduceStream(ctx)
		require.NoError(t, err)
		batch := &streamhousev1.ProduceBatchRequest{Topic: "t", Records: []*streamhousev1.Record{{Value: make([]byte, 300<<10)}}}
		for i := range writes {
			_ = stream.Send(&streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: batch}}) // Recv returns the error.
			res, err := stream.Recv()
			if err != nil {
				t.Log(err)
				return i
			}
			require.Nil(t, res.GetError())
		}
		return writes
	}
	example := exampleConfig(t, c, filepath.Join("..", ".."), "gRPC")
	require.Equal(t, writes, acknowledged(example))
	require.Equal(t, 3, acknowledged(strings.Replace(example, "client_max_body_size 0;", "", 1)), "the default limit is 1 MiB")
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
