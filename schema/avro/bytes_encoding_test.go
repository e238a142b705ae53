package avro_test

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema/avro"
)

func TestTopLevelBytesAreReadInEitherEncoding(t *testing.T) {
	t.Parallel()
	const narrow = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
	for _, c := range []struct {
		schema, payload string
		// bare and prefixed hold the JSON, or a part of the error after an exclamation mark.
		bare, prefixed, unselected string
		ambiguous                  bool
	}{
		{decimal, str("\x04\xd2"), `2633.78`, `12.34`, `12.34`, true},
		{decimal, str("\xfd\xf3"), `3271.55`, `-5.25`, `-5.25`, true},
		{decimal, str("\x00"), `5.12`, `0.00`, `0.00`, true},
		{decimal, "\x04\xd2", `12.34`, `!the length 2, but 1 bytes follow`, `12.34`, false},
		{decimal, "\x00", `0.00`, `!at least one byte`, `0.00`, false},
		{decimal, "\xfb", `-0.05`, `!does not start with a length`, `-0.05`, false},
		{narrow, str("\x04\xd2"), `2633.78`, `12.34`, `12.34`, true},
		{narrow, str("\x7f\xff"), `2949.11`, `327.67`, `327.67`, true},
		{`"bytes"`, str("abcd"), `"\babcd"`, `"abcd"`, `"\babcd"`, true},
		{`"bytes"`, "abcd", `"abcd"`, `!the length -49`, `"abcd"`, false},
		{`"bytes"`, "", `""`, `!does not start with a length`, `""`, false},
		{array(decimal), long(1) + str("\x02\x00") + "\x00", `[5.12]`, `[5.12]`, `[5.12]`, false},
	} {
		for e, want := range map[avro.BytesEncoding]string{avro.Bare: c.bare, avro.Prefixed: c.prefixed, avro.Unselected: c.unselected} {
			name := fmt.Sprintf("%q as %q", c.payload, e)
			json, ambiguity, err := e.Decode(mustParse(t, c.schema), []byte(c.payload), 100)
			if cause, fails := strings.CutPrefix(want, "!"); fails {
				require.ErrorContains(t, err, cause, name)
				continue
			}
			require.NoError(t, err, name)
			assert.Equal(t, want, string(json), name) //nolint:testifylint // JSONEq would ignore the digits of a decimal.
			if c.ambiguous && e == avro.Unselected {
				assert.Contains(t, ambiguity, c.bare+" in the encoding bare", name)
				assert.Contains(t, ambiguity, c.prefixed+" in the encoding prefixed", name)
			} else {
				assert.Empty(t, ambiguity, name)
			}
		}
	}
}

func TestAmbiguityOfALargeValueIsShort(t *testing.T) {
	t.Parallel()
	_, ambiguity, err := avro.Unselected.Decode(mustParse(t, `"bytes"`), []byte(str(strings.Repeat("\x01", 100_000))), 1<<20)
	require.NoError(t, err)
	require.NotEmpty(t, ambiguity)
	require.Less(t, len(ambiguity), 300)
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

func TestEveryDecimalOfANarrowTypeReadsBackSilently(t *testing.T) {
	t.Parallel()
	s := mustParse(t, `{"type":"bytes","logicalType":"decimal","precision":4}`)
	for i := -9999; i <= 9999; i++ {
		want := strconv.Itoa(i)
		payload, err := avro.Unselected.Encode(s, []byte(want), "")
		require.NoError(t, err)
		got, ambiguity, err := avro.Unselected.Decode(s, payload, 100)
		require.NoError(t, err)
		require.Equal(t, []string{want, ""}, []string{string(got), ambiguity})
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

func TestNoDecimalIsSilentlyReadAsAnother(t *testing.T) {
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
			got, ambiguity, err := e.Decode(s, payload, 1000)
			require.NoError(t, err)
			require.Equal(t, []string{want, ""}, []string{string(got), ambiguity}, "%x as %q", payload, e)

			got, ambiguity, err = avro.Unselected.Decode(s, payload, 1000)
			require.NoError(t, err)
			require.True(t, string(got) == want || e == avro.Bare && ambiguity != "", "%x as %q is read as %s", payload, e, got)
		}
		extended[n.Sign()] += sizes[avro.Unselected] - sizes[avro.Bare]
	}
	assert.Positive(t, extended[-1])
	assert.Positive(t, extended[1])
}
