package schema

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSplit(t *testing.T) {
	guid := append([]byte{magicGUID}, "0123456789abcdef"...)
	for name, c := range map[string]struct {
		data, header   []byte
		id, payload, e string
	}{
		"prefix":              {data: Frame(258, []byte("x")), id: "258", payload: "x"},
		"GUID in a prefix":    {data: append(bytes.Clone(guid), 'x'), id: "30313233-3435-3637-3839-616263646566", payload: "x"},
		"header":              {data: []byte("x"), header: guid, id: "30313233-3435-3637-3839-616263646566", payload: "x"},
		"header with indexes": {data: []byte("x"), header: Frame(3, []byte{2, 4}), id: "3", payload: "\x02\x04x"},
		"text":                {data: []byte("{}"), e: "the first byte is 0x7b"},
		"short":               {data: []byte{0, 0}, e: "only 2 bytes"},
		"empty header":        {data: Frame(1, nil), header: []byte{}, e: "schema ID header"},
	} {
		t.Run(name, func(t *testing.T) {
			id, payload, err := Split(c.data, c.header)
			if c.e != "" {
				require.ErrorIs(t, err, ErrNotFramed)
				require.ErrorContains(t, err, c.e)
				return
			}
			require.NoError(t, err)
			require.Equal(t, []string{c.id, c.payload}, []string{id.String(), string(payload)})
		})
	}
}

// A header is part of a batch, so the bytes after it belong to other fields.
func TestSplitDoesNotWriteBehindHeader(t *testing.T) {
	batch := append(Frame(3, []byte{0}), "rest"...)
	_, _, err := Split([]byte("x"), batch[:idPrefixBytes+1])
	require.NoError(t, err)
	require.Equal(t, "rest", string(batch[idPrefixBytes+1:]))
}

func TestSplitInvertsFrame(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		id, payload := rapid.Int32().Draw(t, "id"), rapid.String().Draw(t, "payload")
		got, rest, err := Split(Frame(id, []byte(payload)), nil)
		require.NoError(t, err)
		require.Equal(t, Identifier{ID: id}, got)
		require.Equal(t, payload, string(rest))
	})
}

func FuzzSplit(f *testing.F) {
	f.Add(Frame(1, []byte("x")), []byte(nil))
	f.Add([]byte("x"), Frame(1, []byte{0}))
	f.Fuzz(func(t *testing.T, data, header []byte) {
		if _, payload, err := Split(data, header); err == nil {
			require.LessOrEqual(t, len(payload), len(data)+len(header)-idPrefixBytes)
		}
	})
}
