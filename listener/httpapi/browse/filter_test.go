package browse

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/record"
)

func TestTextIsFoundAsItIsShown(t *testing.T) {
	for _, c := range []struct {
		stored, text string
		want         bool
	}{
		{`{"city":"S\u00E3o Paulo"}`, "são paulo", true},
		{`{"city":"S\u00e3o"}`, `s\u00e3o`, true},
		{`["\ud83d\ude80"]`, "🚀", true},
		{`INFO {"q":"a\u0026b\/c"}`, "a&b/c", true},
		{`{"path":"C:\\new"}`, `C:\new`, true},
		{`{"body":"{\"name\":\"Zo\\u00eb\"}"}`, `"name": "Zoë"`, true},
		{`{"a":1,"b":[2,3]}`, "1,\n  \"b\": [", true},
		{`{"a" : 1}`, `"a":1`, true},
		{"left\u202eright", `t\u202er`, true},
		{"\xca\xfe\x41", "FE 41", true},
		{"Grüße aus ZÜRICH", "zürich", true},
		{"Grüße aus zürich", "GRÜẞE AUS ZÜRICH", true},
		{"class", "ß", false},
		{"kim", "ı", false},
		{"STRASSE", "straße", false},
		{"Straße", "strasse", false},
		{"class", "ſ", false},
		{`{"city":"Z\u00dcRICH"}`, `z\u00fcrich`, true},
		{"ΟΔΌΣ", "οδός", true},
		{"\xff МОСКВА", "москва", true},
		{"VIỆT NAM", "việt", true},
		{"ZURICH", "zürich", false},
		{"12", "31 32", false},
		{`{"a":"x y"}`, `"a":"xy"`, false},
		{`{"a":"x,y"}`, "x, y", false},
		{`\u00e \ud83d\`, "ã", false},
	} {
		b := []byte(c.stored)
		for _, r := range []record.Record{{Key: b}, {Value: b}, {Headers: []record.Header{{Value: b}}}} {
			require.Equal(t, c.want, newMatcher(Filter{Text: c.text}).matches(&r), "%q in %q", c.text, c.stored)
		}
		require.Equal(t, c.stored, string(b))
	}
}

func FuzzMayContain(f *testing.F) {
	const data = "081109 INFO dfs.DataNode$PacketResponder: \x00\xff@[`{ Zürich"
	for from := range len(data) {
		f.Add([]byte(data), uint(from), uint(from*7))
		f.Add([]byte(data), uint(from), uint(len(data)-from))
	}
	require.False(f, mayContain([]byte(data), []byte("timeout")))
	f.Fuzz(func(t *testing.T, b []byte, from, size uint) {
		part := b[from%uint(len(b)+1):]
		require.True(t, mayContain(b, appendLower(nil, part[:size%uint(len(part)+1)])))
	})
}

// FuzzFoldedText changes the case of random letters, and finds the result by a part of the original.
func FuzzFoldedText(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(seed, "a long ASCII prefix, Zürich, Ὀδυσσεύς, Київ, ǆ, ⱥ, 𐐨, 北京, ẞ, ä")
	}
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		rng, chars := rand.New(rand.NewPCG(seed, 5)), []rune(text+"é")
		var changed []byte
		for _, c := range chars {
			for range rng.IntN(4) {
				if other := unicode.SimpleFold(c); (other < utf8.RuneSelf) == (c < utf8.RuneSelf) {
					c = other
				}
			}
			changed = utf8.AppendRune(changed, c)
		}
		require.True(t, newMatcher(Filter{Text: string(chars[rng.IntN(len(chars)):])}).matches(&record.Record{Value: changed}))
	})
}

// FuzzEscapedText escapes random characters of a string, and finds it by a part and as a field.
func FuzzEscapedText(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(seed, "Añ/\\u0041 \"北\"\n😀<\\")
	}
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		require.LessOrEqual(t, len(appendUnescaped(nil, []byte(text))), len(text))
		rng, chars := rand.New(rand.NewPCG(seed, 2)), []rune(text)
		var escaped []byte
		for _, c := range chars {
			if quoted, _ := json.Marshal(string(c)); rng.IntN(2) == 0 {
				escaped = append(escaped, quoted[1:len(quoted)-1]...)
				continue
			}
			for _, unit := range utf16.AppendRune(nil, c) {
				escaped = fmt.Appendf(escaped, `\u%04x`, unit)
			}
		}
		require.Equal(t, string(chars), string(appendUnescaped(nil, escaped)))
		quoted, _ := json.Marshal(string(chars))
		field, err := ParseField("a=" + string(quoted))
		require.NoError(t, err)
		m := newMatcher(Filter{Text: string(chars[rng.IntN(len(chars)+1):]), Field: field})
		require.True(t, m.matches(&record.Record{Value: fmt.Appendf(nil, `{"a":"%s"}`, escaped)}))
	})
}

const order = `{"id":9007199254740993,"total":12.50,"zip":"01067","paid":true,"note":null,"http.status":404,"day":"2026-03-01",
	"buyer":{"n\u0061me":"Ren\u00e9e","url":"a=b"},"items":[{"sku":"x"},{"sku":"y"}],"tags":["new"],"grid":[[1,2],[3,4]]}`

func TestFieldFilter(t *testing.T) {
	for want, conditions := range map[bool][]string{
		true: {
			"id=9007199254740993", "id>9007199254740992", "total=12.5", "total <= 1.25e1", "zip=01067", `zip == "01067"`, "zip>999", "paid=true",
			"note", "note=null", "buyer!=null", "http.status>=400", "day<2026-04", "$.buyer.name=Renée", "buyer.url=a=b", "items.sku=y",
			"items[1].sku=y", ".items.0.sku!=y", "tags=new", "grid[1][0]=3", "grid=4",
		},
		false: {
			"id=9007199254740992", `total="12.50"`, "total<12.5", "zip=1067", "paid>0", "note!=null", "missing!=1", "name", "buy", "buyers",
			"buyer.name=Ren", "buyer.name>5", "items[0].sku=y", "items.2", "id.x", "grid[0]=3", "total<a",
		},
	} {
		for _, text := range conditions {
			field, err := ParseField(text)
			require.NoError(t, err, text)
			require.Equal(t, want, newMatcher(Filter{Field: field}).matches(&record.Record{Value: []byte(order)}), text)
		}
	}
	for _, text := range []string{" ", "=1", "a!1", `a="b`} {
		_, err := ParseField(text)
		require.Error(t, err, text)
	}
}

// FuzzField checks that malformed JSON does not affect the next record.
func FuzzField(f *testing.F) {
	for end := 0; end < len(order); end += 7 {
		f.Add("grid=4", []byte(order[:end]))
	}
	f.Fuzz(func(t *testing.T, text string, value []byte) {
		field, err := ParseField(text)
		if err != nil {
			return
		}
		m, valid := newMatcher(Filter{Field: field}), &record.Record{Value: []byte(order)}
		want := m.matches(valid)
		m.matches(&record.Record{Value: value})
		require.Equal(t, want, m.matches(valid))
	})
}

func FuzzFormats(f *testing.F) {
	for _, c := range []struct {
		format     Format
		data, want string
	}{
		{Int, "\xff\xfe", "-2"},
		{Int, "\x00\x20\x00\x00\x00\x00\x00\x01", "9007199254740993"},
		{Int, "abc", ""},
		{Uint, "\xff\xff\xff\xff", "4294967295"},
		{Float, "\x3d\xcc\xcc\xcd", "0.1"},
		{Float, "\x7f\xf0\x00\x00\x00\x00\x00\x00", `"+Inf"`},
		{Latin1, "caf\xe9", `"café"`},
		{Latin1, "[\"\xe9\"]", `["é"]`},
		{UTF16BE, "\xd8\x3d\xde\x00", `"😀"`},
		{UTF16BE, "\xff\xfea\x00", `"a"`},
		{UTF16LE, "{\x00", `"{"`},
		{UTF16LE, "a", ""},
	} {
		require.Equal(f, c.want, string(c.format.decode([]byte(c.data)).JSON))
		f.Add(c.data)
	}
	f.Fuzz(func(t *testing.T, data string) {
		for _, format := range []Format{Int, Uint, Float, Latin1, UTF16BE, UTF16LE} {
			d := format.decode([]byte(data))
			require.Equal(t, d.Problem == "", json.Valid(d.JSON))
		}
	})
}
