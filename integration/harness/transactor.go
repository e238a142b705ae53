package harness

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

// envTransactor holds a TransactorSpec as JSON. If it is set, the test binary runs as a transactor.
const envTransactor = "STREAMHOUSE_TEST_TRANSACTOR"

// TransactorSpec configures a process that copies the records of one topic to another with client.Transactor. It uses
// each value as the key, so that a transaction writes to many partitions.
type TransactorSpec struct {
	Addrs                []string
	TLS                  client.TLSFiles // set by StartTransactor
	Group, Input, Output string
	Session              time.Duration
}

// StartTransactor starts a transactor process. It runs until it is killed, and exits if Transact returns an error that
// failing nodes cannot explain.
func (c *Cluster) StartTransactor(name string, spec TransactorSpec) *Process {
	c.t.Helper()
	exe, err := os.Executable()
	if err != nil {
		c.t.Fatal(err)
	}
	spec.Addrs, spec.TLS = c.Addrs(), client.TLSFiles(c.UserFiles())
	text, err := json.Marshal(spec)
	if err != nil {
		c.t.Fatal(err)
	}
	return Start(c.t, Command{Name: name, Path: exe, Env: []string{envTransactor + "=" + string(text)}, LogPath: filepath.Join(c.logDir, name+".log")})
}

// transactIfRequested runs this process as a transactor if envTransactor is set. It returns nil only if it is not set.
func transactIfRequested() error {
	text := os.Getenv(envTransactor)
	if text == "" {
		return nil
	}
	var spec TransactorSpec
	if err := json.Unmarshal([]byte(text), &spec); err != nil {
		return err
	}
	c, err := client.New(client.Config{Addrs: spec.Addrs, TLSFiles: spec.TLS, ClientID: "test", Logger: slog.Default()})
	if err != nil {
		return err
	}
	t, err := client.NewTransactor(c, client.ConsumerConfig{Group: spec.Group, Topics: []string{spec.Input}, SessionTimeout: spec.Session, MaxPollRecords: 2000})
	for err == nil {
		err = t.Transact(context.Background(), func(in []client.Record, out *client.Output) error {
			for _, r := range in {
				out.Add(client.Record{Topic: spec.Output, Key: r.Value, Value: r.Value})
			}
			return nil
		})
	}
	return errors.Join(err, c.Close())
}
