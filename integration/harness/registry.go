package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// SchemaVersion is a response of the schema registry that describes a schema.
type SchemaVersion struct {
	ID      int32  `json:"id"`
	Version int32  `json:"version"`
	Schema  string `json:"schema"`
}

// RegistryError is an error response of the schema registry.
type RegistryError struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *RegistryError) Error() string { return fmt.Sprintf("error %d: %s", e.Code, e.Message) }

// CallRegistry sends a request to the node's schema registry and decodes the response into out. body may be nil. If the
// node rejects the request, the error is a *RegistryError.
func (n *Node) CallRegistry(ctx context.Context, method, path string, body, out any) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, n.URL(path), &encoded)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	resp, err := HTTP().Do(req)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK {
		return json.Unmarshal(data, out)
	}
	rejection := &RegistryError{}
	if err := json.Unmarshal(data, rejection); err != nil {
		return fmt.Errorf("%s %s: %d %s", method, path, resp.StatusCode, data)
	}
	return rejection
}

// RegisterAvro registers an Avro schema in a subject.
func (n *Node) RegisterAvro(ctx context.Context, subject, text string) (v SchemaVersion, err error) {
	err = n.CallRegistry(ctx, http.MethodPost, "/subjects/"+url.PathEscape(subject)+"/versions", map[string]string{"schema": text}, &v)
	return v, err
}

// SchemaByID returns the text of a schema.
func (n *Node) SchemaByID(ctx context.Context, id int32) (string, error) {
	var v SchemaVersion
	err := n.CallRegistry(ctx, http.MethodGet, fmt.Sprint("/schemas/ids/", id), nil, &v)
	return v.Schema, err
}
