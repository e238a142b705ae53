package schemas_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// callFranzGo is the driver for franz-go's package sr. That package leaves payloads to the application, so the driver
// uses StreamHouse's codecs, and the other clients check them.
func callFranzGo(ctx context.Context, r request) (response, error) {
	transport := &http.Transport{TLSClientConfig: harness.TLSOf(nil)}
	defer transport.CloseIdleConnections()
	cl, err := sr.NewClient(sr.URLs(r.Login.URL), sr.BasicAuth(r.Login.User, r.Login.Secret),
		sr.HTTPClient(&http.Client{Transport: transport, Timeout: timeout}))
	if err != nil {
		return response{}, err
	}
	operations := map[string]func(context.Context, request) (response, error){
		opRegister: franzGo{cl}.register, opSerialize: franzGo{cl}.serialize, opDeserialize: franzGo{cl}.deserialize,
	}
	res, err := operations[r.Operation](ctx, r)
	if rejection, ok := errors.AsType[*sr.ResponseError](err); ok {
		return response{Error: &clientError{rejection.StatusCode, rejection.ErrorCode, rejection.Message}}, nil
	}
	return res, err
}

type franzGo struct{ *sr.Client }

func franzGoSchema(d definition) sr.Schema {
	types := map[schema.Type]sr.SchemaType{schema.Avro: sr.TypeAvro, schema.JSON: sr.TypeJSON, schema.Protobuf: sr.TypeProtobuf}
	s := sr.Schema{Schema: d.Text, Type: types[d.Type]}
	for _, ref := range d.References {
		s.References = append(s.References, sr.SchemaReference(ref))
	}
	return s
}

func (f franzGo) register(ctx context.Context, r request) (response, error) {
	version, err := f.CreateSchema(ctx, r.Subject, franzGoSchema(r.Schema))
	return response{ID: version.ID}, err
}

func (f franzGo) serialize(ctx context.Context, r request) (res response, err error) {
	var version sr.SubjectSchema
	switch subject := r.Topic + "-value"; r.Mode {
	case modeRegister, modeHeader:
		version, err = f.CreateSchema(ctx, subject, franzGoSchema(r.Schema))
	case modeLookup:
		version, err = f.LookupSchema(ctx, subject, franzGoSchema(r.Schema))
	case modeLatest:
		version, err = f.SchemaByVersion(ctx, subject, -1)
	case modeDerive:
		err = fmt.Errorf("franz-go has no mode %q", r.Mode)
	}
	if err != nil {
		return res, err
	}
	codec, err := f.parse(ctx, version.Schema)
	if err != nil {
		return res, err
	}
	payload, err := codec.Encode(r.Value, r.Schema.Message)
	if err != nil {
		return res, err
	}
	var (
		header  sr.ConfluentHeader
		indexes []int
	)
	if r.Schema.Type == schema.Protobuf {
		if indexes, payload, err = header.DecodeIndex(payload, schema.MaxDepth); err != nil {
			return res, err
		}
	}
	if r.Mode == modeHeader {
		res.Header, err = header.AppendEncodeGUID(nil, version.GUID, indexes)
	} else {
		res.Data, err = header.AppendEncode(nil, version.ID, indexes)
	}
	res.Data = append(res.Data, payload...)
	return res, err
}

func (f franzGo) deserialize(ctx context.Context, r request) (res response, err error) {
	id, guid, payload, err := new(sr.ConfluentHeader).DecodeIDOrGUID(append(r.Header, r.Data...))
	if err != nil {
		return res, err
	}
	var version sr.SubjectSchema
	if guid != "" {
		version, err = f.SchemaByGUID(ctx, guid)
	} else {
		version.Schema, err = f.SchemaByID(ctx, id)
	}
	if err != nil {
		return res, err
	}
	codec, err := f.parse(ctx, version.Schema)
	if err != nil {
		return res, err
	}
	res.Value, err = codec.Decode(payload, 1<<20)
	return res, err
}

// parse reads the direct references of a schema from the registry, and parses it.
func (f franzGo) parse(ctx context.Context, s sr.Schema) (schema.Schema, error) {
	source := schema.Source{Text: s.Schema}
	for _, ref := range s.References {
		version, err := f.SchemaByVersion(ctx, ref.Subject, ref.Version)
		if err != nil {
			return nil, err
		}
		source.Dependencies = append(source.Dependencies, schema.Dependency{Name: ref.Name, Text: version.Schema.Schema})
	}
	return languages.Parse(schema.Type(s.Type.String()), source)
}
