package schemas_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/schema"
)

// The operations of a driver.
const (
	// opRegister registers Schema under Subject with the client's plain API, and returns the ID.
	opRegister = "register"
	// opSerialize serializes Value for Topic, and returns Data and Header.
	opSerialize = "serialize"
	// opDeserialize deserializes Data and Header from Topic, and returns Value. It gets no schema text.
	opDeserialize = "deserialize"
	// opCompile makes the Python driver run protoc on Files, with Directory for the output. It returns a
	// FileDescriptorSet as Data.
	opCompile = "compile"
	// opLoad gives that Data to the driver of Confluent's JavaScript client.
	opLoad = "load"
)

// mode selects the settings of a serializer.
type mode string

const (
	// modeRegister registers the schema, and puts its ID before the payload.
	modeRegister mode = ""
	// modeHeader puts the schema's GUID into a header instead.
	modeHeader mode = "header"
	// modeLookup looks up the schema, and registers nothing.
	modeLookup mode = "lookup"
	// modeLatest uses the latest version of the subject, and registers nothing.
	modeLatest mode = "latest"
	// modeDerive registers a schema that the client derives from the value.
	modeDerive mode = "derive"
)

type login struct {
	URL  string `json:"url"`
	CA   string `json:"ca"`
	User string `json:"user"`
	// Secret is a password or a token.
	Secret string `json:"secret"`
}

type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

type definition struct {
	Type       schema.Type `json:"type"`
	Text       string      `json:"text"`
	References []reference `json:"references,omitempty"`
	// Message is the full name of the Protobuf message. Confluent's serializers take its compiled form instead of Text
	// and References.
	Message string `json:"message"`
}

type request struct {
	Operation string          `json:"operation"`
	Login     login           `json:"login"`
	Schema    definition      `json:"schema"`
	Subject   string          `json:"subject"`
	Topic     string          `json:"topic"`
	Mode      mode            `json:"mode"`
	Value     json.RawMessage `json:"value"`
	Data      []byte          `json:"data"`
	Header    []byte          `json:"header"`
	Directory string          `json:"directory"`
	Files     []string        `json:"files"`
}

type response struct {
	ID     int             `json:"id"`
	Value  json.RawMessage `json:"value"`
	Data   []byte          `json:"data"`
	Header []byte          `json:"header"`
	Error  *clientError    `json:"error"`
}

// clientError is an error as a client reports it. Status and Code are 0 unless the client got them from the registry.
type clientError struct {
	Status  int    `json:"status"`
	Code    int    `json:"code"`
	Message string `json:"message"`
}

// driver runs requests with one client. It is safe for concurrent use.
type driver struct {
	name string
	call func(ctx context.Context, r request) (response, error)
}

// must runs a request that has to succeed.
func (d *driver) must(t *testing.T, r request) response {
	t.Helper()
	res, err := d.call(t.Context(), r)
	require.NoError(t, err)
	if res.Error != nil {
		t.Fatalf("%s failed to %s: %+v", d.name, r.Operation, *res.Error)
	}
	return res
}

// mustFail runs a request that has to fail, and returns the client's error.
func (d *driver) mustFail(t *testing.T, r request) clientError {
	t.Helper()
	res, err := d.call(t.Context(), r)
	require.NoError(t, err)
	require.NotNil(t, res.Error, "%s should fail to %s", d.name, r.Operation)
	return *res.Error
}

// interpreter runs programs that import the clients.
type interpreter struct {
	path string
	env  []string
}

func (i interpreter) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, i.path, args...)
	cmd.Env = append(append(os.Environ(), "no_proxy=127.0.0.1"), i.env...)
	return cmd
}

func installPython(t *testing.T) interpreter {
	t.Helper()
	// The code that grpcio-tools generates needs a matching release of protobuf.
	python, dir := install.Pip(t, "schemas-python",
		"confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2", "grpcio-tools==1.86.1", "grpcio-status==1.86.1", "protobuf==7.37.1")
	return interpreter{python, []string{"PYTHONPATH=" + dir}}
}

func installNode(t *testing.T) interpreter {
	t.Helper()
	modules := install.Npm(t, "schemas-node", "@confluentinc/schemaregistry@1.10.1", "@kafkajs/confluent-schema-registry@4.1.0")
	return interpreter{"node", []string{"NODE_PATH=" + modules}}
}

// startDriver starts a program in drivers/, which runs until the test ends.
func startDriver(t *testing.T, name string, i interpreter, script string) *driver {
	t.Helper()
	cmd := i.command(t.Context(), filepath.Join("drivers", script))
	cmd.Stderr = t.Output()
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context kills the process.

	var mu sync.Mutex
	responses := json.NewDecoder(stdout)
	return &driver{name: name, call: func(ctx context.Context, r request) (res response, err error) {
		mu.Lock()
		defer mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
		if err := exchange(stdin, responses, r, &res); err != nil {
			return res, fmt.Errorf("the driver of %s has exited or timed out: %w", name, err)
		}
		return res, nil
	}}
}

func exchange(requests io.Writer, responses *json.Decoder, r request, res *response) error {
	if err := json.NewEncoder(requests).Encode(r); err != nil {
		return err
	}
	return responses.Decode(res)
}
