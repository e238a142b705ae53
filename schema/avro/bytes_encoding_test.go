package avro_test

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema/avro"
)

func TestTopLevelBytesAreReadInTheSelectedEncoding(t *testing.T) {
	t.Parallel()
	const narrow = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
	for _, c := range []struct {
		schema, payload string
		// bare and prefixed hold the JSON, or a part of the error after an exclamation mark.
		bare, prefixed string
	}{
		{decimal, str("\x04\xd2"), `2633.78`, `12.34`},
		{decimal, str("\xfd\xf3"), `3271.55`, `-5.25`},
		{decimal, "\x02\x58", `6.00`, `0.88`},
		{decimal, str("\x00"), `5.12`, `0.00`},
		{decimal, "\x04\xd2", `12.34`, `!the length 2, but 1 bytes follow`},
		{decimal, "\x00", `0.00`, `!at least one byte`},
		{decimal, "\xfb", `-0.05`, `!does not start with a length`},
		{narrow, str("\x04\xd2"), `2633.78`, `12.34`},
		{narrow, str("\x7f\xff"), `2949.11`, `327.67`},
		{`"bytes"`, str("abcd"), `"\babcd"`, `"abcd"`},
		{`"bytes"`, "abcd", `"abcd"`, `!the length -49`},
		{`"bytes"`, "", `""`, `!does not start with a length`},
		{array(decimal), long(1) + str("\x02\x00") + "\x00", `[5.12]`, `[5.12]`},
	} {
		for e, want := range map[avro.BytesEncoding]string{avro.Bare: c.bare, avro.Prefixed: c.prefixed, avro.Unselected: c.bare} {
			name := fmt.Sprintf("%q as %q", c.payload, e)
			json, err := e.Decode(mustParse(t, c.schema), []byte(c.payload), 100)
			if cause, fails := strings.CutPrefix(want, "!"); fails {
				require.ErrorContains(t, err, cause, name)
				continue
			}
			require.NoError(t, err, name)
			assert.Equal(t, want, string(json), name) //nolint:testifylint // JSONEq would ignore the digits of a decimal.
		}
	}
}

func TestOnlyDecimalValuesGetASignByte(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		encoding              avro.BytesEncoding
		schema, json, payload string
	}{
		{avro.Unselected, decimal, `5.12`, "\x00\x02\x00"},
		{avro.Unselected, decimal, `12.34`, "\x04\xd2"},
		{avro.Unselected, decimal, `0`, "\x00"},
		{avro.Unselected, `"bytes"`, `"\u0002a"`, "\x02a"},
		{avro.Unselected.ForKeys(), decimal, `5.12`, "\x02\x00"},
		{avro.Bare, decimal, `5.12`, "\x02\x00"},
		{avro.Prefixed.ForKeys(), decimal, `5.12`, str("\x02\x00")},
		{avro.Prefixed, `"bytes"`, `""`, str("")},
		{avro.Prefixed, `"string"`, `"a"`, str("a")},
	} {
		payload, err := c.encoding.Encode(mustParse(t, c.schema), []byte(c.json), "")
		require.NoError(t, err)
		assert.Equal(t, c.payload, string(payload), "%s as %q", c.json, c.encoding)
	}
}

// signed reads a big-endian two's-complement integer, as other readers of a bare decimal do.
func signed(b []byte) *big.Int {
	i := new(big.Int).SetBytes(b)
	if b[0] >= 0x80 {
		i.Sub(i, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return i
}

func TestEveryDecimalReadsBack(t *testing.T) {
	t.Parallel()
	s, random := mustParse(t, `{"type":"bytes","logicalType":"decimal","precision":240}`), rand.New(rand.NewPCG(1, 2))
	var numbers []*big.Int
	for i := int64(-1000); i <= 1000; i++ {
		numbers = append(numbers, big.NewInt(i))
	}
	// A number that starts with its length is negative from 64 bytes on.
	for range 2000 {
		b := make([]byte, 1+random.IntN(90))
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		numbers = append(numbers, signed(b), signed([]byte(str(string(b)))))
	}
	extended := make(map[int]int)
	for _, n := range numbers {
		want, sizes := n.String(), make(map[avro.BytesEncoding]int)
		for _, e := range []avro.BytesEncoding{avro.Unselected, avro.Bare, avro.Prefixed} {
			payload, err := e.Encode(s, []byte(want), "")
			require.NoError(t, err)
			sizes[e] = len(payload)
			if e != avro.Prefixed {
				require.Equal(t, want, signed(payload).String())
			}
			got, err := e.Decode(s, payload, 1000)
			require.NoError(t, err)
			require.Equal(t, want, string(got), "%x as %q", payload, e)
		}
		extended[n.Sign()] += sizes[avro.Unselected] - sizes[avro.Bare]
	}
	assert.Positive(t, extended[-1])
	assert.Positive(t, extended[1])
}
