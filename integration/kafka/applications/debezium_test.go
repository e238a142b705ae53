//go:build nightly && linux

package applications_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// Debezium captures the inserts into a PostgreSQL table. It runs in a distributed Kafka Connect worker, which creates
// its own topics in the cluster and stores its configs, offsets and status there.
func TestDebezium(t *testing.T) {
	classPath := kafka.ApplicationClassPath(t, "debezium")
	db := startPostgres(t)
	require.NoError(t, db.exec(t.Context(), "CREATE TABLE orders (id integer PRIMARY KEY)"))
	c := startCluster(t)

	restAddr := harness.FreeAddr(t)
	worker := startJava(t, "connect", classPath, "org.apache.kafka.connect.cli.ConnectDistributed", propertiesFile(t, map[string]string{
		"bootstrap.servers":              c.bootstrapServers(),
		"listeners":                      "http://" + restAddr,
		"group.id":                       "connect",
		"config.storage.topic":           "connect-configs",
		"offset.storage.topic":           "connect-offsets",
		"status.storage.topic":           "connect-status",
		"offset.flush.interval.ms":       "1000",
		"key.converter":                  "org.apache.kafka.connect.json.JsonConverter",
		"value.converter":                "org.apache.kafka.connect.json.JsonConverter",
		"value.converter.schemas.enable": "false",
		"plugin.discovery":               "service_load",
	}))
	harness.Eventually(t, timeout, "the worker accepts the connector", func(ctx context.Context) error {
		require.True(t, worker.Running(), "the worker has exited")
		return putJSON(ctx, "http://"+restAddr+"/connectors/shop/config", map[string]string{
			"connector.class":   "io.debezium.connector.postgresql.PostgresConnector",
			"plugin.name":       "pgoutput",
			"database.hostname": "127.0.0.1",
			"database.port":     db.port,
			"database.user":     "postgres",
			"database.dbname":   "postgres",
			"topic.prefix":      "shop",

			"topic.creation.default.partitions":         strconv.Itoa(partitions),
			"topic.creation.default.replication.factor": "3",
		})
	})
	c.runWithKilledNodes(t, pipeline{
		app: worker, topic: "shop.public.orders",
		write: func(ctx context.Context, first int) error {
			return db.exec(ctx, fmt.Sprintf("INSERT INTO orders SELECT generate_series(%d, %d)", first, first+batchSize-1))
		},
		parseNumber: func(value []byte) (int, error) {
			var event struct{ After struct{ ID int } }
			err := json.Unmarshal(value, &event)
			return event.After.ID, err
		},
	})
}

func putJSON(ctx context.Context, url string, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK && res.StatusCode != http.StatusCreated {
		message, _ := io.ReadAll(res.Body)
		return fmt.Errorf("status %s: %s", res.Status, message)
	}
	return nil
}

// postgres is a temporary PostgreSQL server on loopback, with logical decoding.
type postgres struct{ bin, port string }

func startPostgres(t *testing.T) *postgres {
	t.Helper()
	// Debian does not put the PostgreSQL server programs on PATH.
	initdb, err := exec.LookPath("initdb")
	if debianPaths, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); err != nil {
		require.NotEmpty(t, debianPaths, "this test needs PostgreSQL: install the package postgresql, or put initdb on PATH")
		initdb = debianPaths[len(debianPaths)-1]
	}
	initdb, err = filepath.EvalSymlinks(initdb) // the other programs are in the same directory as the link's target
	require.NoError(t, err)
	db := &postgres{bin: filepath.Dir(initdb), port: strconv.Itoa(harness.FreePort(t))}

	dir, err := os.MkdirTemp("", "postgres-") //nolint:usetesting // the parent of t.TempDir is not accessible to the postgres user
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	asOwner := []string{"env", "-C", dir}
	if os.Geteuid() == 0 { // PostgreSQL does not run as root
		run(t, "chown", "postgres", dir)
		asOwner = append(asOwner, "setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=keep")
	}
	run(t, asOwner[0], slices.Concat(asOwner[1:], []string{initdb, "-D", dir, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"})...)
	server := harness.Start(t, harness.Command{
		Name: "postgres", Path: asOwner[0], LogPath: filepath.Join(t.ArtifactDir(), "postgres.log"),
		Args: slices.Concat(asOwner[1:], []string{
			filepath.Join(db.bin, "postgres"), "-D", dir, "-p", db.port,
			"--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--wal_level=logical", "--fsync=off",
		}),
	})
	t.Cleanup(func() { // unlike SIGKILL, an immediate shutdown stops the backends and frees the shared memory
		require.NoError(t, server.Signal(syscall.SIGQUIT))
		<-server.Done()
	})
	harness.Eventually(t, timeout, "PostgreSQL accepts connections", func(ctx context.Context) error { return db.exec(ctx, "SELECT 1") })
	requireLoopbackListeners(t, server)
	return db
}

func (db *postgres) exec(ctx context.Context, statement string) error {
	out, err := exec.CommandContext(ctx, filepath.Join(db.bin, "psql"), "-X", "-h", "127.0.0.1", "-p", db.port, "-U", "postgres", "-c", statement).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", statement, err, out)
	}
	return nil
}
