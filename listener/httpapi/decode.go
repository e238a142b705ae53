package httpapi

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/listener/httpapi/internal/jsonhint"
)

// decodeJSON decodes one JSON value. It rejects unknown fields, duplicate fields and invalid UTF-8.
func decodeJSON(data []byte, v any) error {
	return describeJSONError(json.Unmarshal(data, v, json.RejectUnknownMembers(true)), data)
}

// describeJSONError rewrites an error of the JSON decoder so that it does not mention Go types.
func describeJSONError(err error, data []byte) error {
	if e, ok := errors.AsType[*json.SemanticError](err); ok {
		if errors.Is(e.Err, strconv.ErrSyntax) {
			return fmt.Errorf("invalid field %.200s: got %.40s; expected an integer without a decimal point or an exponent", e.JSONPointer, e.JSONValue)
		}
		if e.Err != nil {
			return fmt.Errorf("invalid field %.200s: %w", e.JSONPointer, e.Err)
		}
		return fmt.Errorf("field %.200s has the wrong type", e.JSONPointer)
	}
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return jsonhint.Explain(fmt.Errorf("invalid JSON at byte %d: %w", e.ByteOffset+1, e.Err), data, int(e.ByteOffset))
	}
	return err
}

// decoded receives huma's result for one request: either the input or the problems with it.
type decoded struct {
	input    any
	problems *huma.ErrorModel
}

type decodedKey struct{}

// captureProblems is a huma.Transformer that takes the place of huma's error response.
func captureProblems(ctx huma.Context, _ string, v any) (any, error) {
	ctx.Context().Value(decodedKey{}).(*decoded).problems, _ = v.(*huma.ErrorModel)
	return v, nil
}

// lastHandler is a huma.Adapter that keeps the most recently registered handler instead of routing requests to it.
type lastHandler struct {
	http.Handler

	handler func(huma.Context)
}

// Handle implements huma.Adapter.
func (a *lastHandler) Handle(_ *huma.Operation, handler func(huma.Context)) { a.handler = handler }

// discardedResponse is an http.ResponseWriter that drops what huma writes.
type discardedResponse struct{}

func (discardedResponse) Header() http.Header         { return http.Header{} }
func (discardedResponse) Write(b []byte) (int, error) { return len(b), nil }
func (discardedResponse) WriteHeader(int)             {}

// newDecoder registers an operation with huma, and returns a function that decodes and validates its input. The body is
// decoded as JSON whatever its media type, because curl labels it as a form by default.
func newDecoder[I any](api huma.API, op huma.Operation) func(context.Context, *http.Request, []byte) (*I, error) {
	huma.Register(api, op, func(ctx context.Context, in *I) (*struct{}, error) {
		ctx.Value(decodedKey{}).(*decoded).input = in
		return &struct{}{}, nil
	})
	run := api.Adapter().(*lastHandler).handler
	words := queryWords(reflect.TypeFor[I]())
	bodyField, hasBody := reflect.TypeFor[I]().FieldByName("Body")
	return func(ctx context.Context, r *http.Request, body []byte) (*I, error) {
		if err := checkURL(r.URL); err != nil {
			return nil, err
		}
		if hasBody {
			if err := checkBodyCost(body, bodyField.Type); err != nil {
				return nil, err
			}
		}
		var d decoded
		r = r.WithContext(context.WithValue(ctx, decodedKey{}, &d))
		r.Header, r.Body = nil, io.NopCloser(bytes.NewReader(body))
		r.URL = withCanonicalWords(withoutGuards(r.URL, op.OperationID), words)
		run(humago.NewContext(&op, r, discardedResponse{}))
		if d.problems != nil {
			return nil, invalidInput(d.problems)
		}
		return d.input.(*I), nil
	}
}

// checkBodyCost rejects a body that would take too much memory in huma, which decodes it into maps and interfaces, and
// describes every invalid value. An expensive body must first decode into its type, which stops at the first error.
func checkBodyCost(body []byte, t reflect.Type) error {
	cost := decodecost.JSON(body)
	if err := decodecost.Check("the request body", len(body), cost); err != nil || cost < decodecost.MinCountedBytes {
		return err
	}
	if err := decodeJSON(body, reflect.New(t).Interface()); err != nil {
		return reason.Invalid("body", "%s", err)
	}
	return nil
}

// queryWords returns the valid values of an input's query parameters that are words, by the name of the parameter.
func queryWords(input reflect.Type) map[string][]string {
	words := make(map[string][]string)
	for _, f := range reflect.VisibleFields(input) {
		switch name, enum := f.Tag.Get("query"), f.Tag.Get("enum"); {
		case name == "":
		case enum != "":
			words[name] = strings.Split(enum, ",")
		case f.Type.Kind() == reflect.Bool:
			words[name] = []string{"true", "false"}
		}
	}
	return words
}

// withCanonicalWords returns u with the words of its query in the letter case that huma expects.
func withCanonicalWords(u *url.URL, words map[string][]string) *url.URL {
	query := u.Query()
	for name, values := range query {
		for _, word := range words[name] {
			if values[0] != word && strings.EqualFold(values[0], word) {
				values[0], u = word, new(*u)
				u.RawQuery = query.Encode()
			}
		}
	}
	return u
}

// mayBeEmpty lists the query parameters for which an empty value means the same as no value. In any other parameter it
// usually comes from an unset variable, and ignoring it would drop a filter or a position.
var mayBeEmpty = []string{"cursor", "search", "text"}

// checkURL rejects the mistakes in a URL that huma would ignore.
func checkURL(u *url.URL) error {
	if !utf8.ValidString(u.Path) {
		return reason.Invalid("path", "must be valid UTF-8")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return reason.Invalid("query", "%s", err)
	}
	for name, values := range query {
		if len(values) > 1 {
			return reason.Invalid("query", "parameter %.200q is given %d times; expected one value", name, len(values))
		}
		if values[0] == "" && !slices.Contains(mayBeEmpty, name) {
			return reason.Invalid("query", "parameter %.200q is empty; give it a value or omit it", name)
		}
	}
	return nil
}

// invalidInput converts huma's validation errors to one error, which describes the first few of them.
func invalidInput(problems *huma.ErrorModel) error {
	const maxProblems = 3
	if len(problems.Errors) == 0 {
		return reason.Invalid("body", "%s", problems.Detail)
	}
	fieldOf := func(d *huma.ErrorDetail) string {
		_, field, nested := strings.Cut(d.Location, ".")
		if !nested {
			return "body"
		}
		return fmt.Sprintf("%.200s", field)
	}
	var messages []string
	for _, d := range problems.Errors[:min(len(problems.Errors), maxProblems)] {
		messages = append(messages, fieldOf(d)+": "+plainProblem(d.Message))
	}
	return reason.New(reason.InvalidField, "%s", strings.Join(messages, "; ")).With("field", fieldOf(problems.Errors[0]))
}
