package httpapi

import (
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/danielgtaylor/huma/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	sampleQuery = "offset=9007199254740993"
	sampleBody  = `{"text":"caf\u00e9 \"x\"","offset":"9223372036854775807"}`
)

// newDecodeCheck returns a check that an input is either rejected as invalid, or survives encoding and decoding.
func newDecodeCheck() func(t *testing.T, query string, body []byte) {
	decode := newDecoder[echoInput](newAPI(), huma.Operation{Method: http.MethodPost, Path: "/", RejectUnknownQueryParameters: true})
	return func(t *testing.T, query string, body []byte) {
		t.Helper()
		r := &http.Request{URL: &url.URL{RawQuery: query}}
		in, err := decode(t.Context(), r, body)
		if err != nil {
			require.Equal(t, reason.InvalidField, reason.Of(err).Reason)
			return
		}
		require.GreaterOrEqual(t, in.Offset.Value, Offset(0))
		text, err := encodeJSON(in.Body)
		require.NoError(t, err)
		again, err := decode(t.Context(), r, text)
		require.NoError(t, err)
		require.Equal(t, in, again)
	}
}

func TestMutatedInputIsRejectedOrRoundTrips(t *testing.T) {
	const alphabet = "{}[]\",:\\-019.e&=%u\xff "
	check, random := newDecodeCheck(), rand.New(rand.NewPCG(1, 2))
	for i := range 2000 {
		query, body := []byte(sampleQuery), []byte(sampleBody)
		target := [][]byte{query, body}[i%2]
		target[random.IntN(len(target))] = alphabet[random.IntN(len(alphabet))]
		check(t, string(query), body)
	}
}

func TestInvalidInputPrintsNothing(t *testing.T) {
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = stderr
	newDecodeCheck()(t, "", []byte("{"))
	require.NoError(t, stderr.Close())
	printed, err := os.ReadFile(stderr.Name())
	require.NoError(t, err)
	require.Empty(t, string(printed))
}

func FuzzDecodeInput(f *testing.F) {
	f.Add(sampleQuery, []byte(sampleBody))
	f.Fuzz(newDecodeCheck())
}

func TestWordsInAQueryIgnoreLetterCase(t *testing.T) {
	type input struct {
		From string `query:"from" enum:"start,end"`
		All  bool   `query:"all"`
		Text string `query:"text"`
	}
	decode := newDecoder[input](newAPI(), huma.Operation{Method: http.MethodGet, Path: "/"})
	in, err := decode(t.Context(), &http.Request{URL: &url.URL{RawQuery: "from=END&all=tRUE&text=END+%26"}}, nil)
	require.NoError(t, err)
	require.Equal(t, &input{From: "end", All: true, Text: "END &"}, in)
}

func TestBodyOfEmptyElementsIsRejectedUndecoded(t *testing.T) {
	decode := newDecoder[echoInput](newAPI(), huma.Operation{Method: http.MethodPost, Path: "/"})
	body := []byte(`{"text":[` + strings.Repeat(`{"":0},`, 1<<17) + "0]}")
	_, err := decode(t.Context(), &http.Request{URL: &url.URL{}}, body)
	require.ErrorContains(t, err, "too many elements")
	require.Equal(t, reason.RequestTooLarge, reason.Of(err).Reason)
}
