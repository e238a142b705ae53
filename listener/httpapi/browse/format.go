package browse

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"strconv"
	"unicode/utf16"

	"github.com/streamhouse/streamhouse/broker/registry"
)

// Format is an encoding that the reader has to name, because the bytes do not reveal it.
type Format string

// The formats. Numbers are big-endian, as Kafka's serializers write them, and their size follows from the data. A byte
// order mark overrides the byte order of UTF-16.
const (
	Int     Format = "int"
	Uint    Format = "uint"
	Float   Format = "float"
	Latin1  Format = "latin1"
	UTF16BE Format = "utf16be"
	UTF16LE Format = "utf16le"
)

// decode returns data as JSON, or nil if data is null.
func (f Format) decode(data []byte) *registry.Decoded {
	if data == nil {
		return nil
	}
	convert := f.decodeText
	if f == Int || f == Uint || f == Float {
		convert = f.decodeNumber
	}
	text, err := convert(data)
	if err != nil {
		return &registry.Decoded{Problem: err.Error()}
	}
	return &registry.Decoded{JSON: text}
}

func (f Format) decodeNumber(data []byte) ([]byte, error) {
	size := len(data)
	switch {
	case size == 4 || size == 8:
	case f == Float:
		return nil, fmt.Errorf("the data has %d bytes; a floating-point number has 4 or 8", size)
	case size != 1 && size != 2:
		return nil, fmt.Errorf("the data has %d bytes; an integer has 1, 2, 4 or 8", size)
	}
	var bits uint64
	for _, b := range data {
		bits = bits<<8 | uint64(b)
	}
	if f == Uint {
		return strconv.AppendUint(nil, bits, 10), nil
	}
	if unused := 64 - 8*size; f == Int {
		return strconv.AppendInt(nil, int64(bits<<unused)>>unused, 10), nil
	}
	v := math.Float64frombits(bits)
	if size == 4 {
		v = float64(math.Float32frombits(uint32(bits)))
	}
	text := strconv.AppendFloat(nil, v, 'g', -1, 8*size)
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return jsontext.AppendQuote(nil, text)
	}
	return text, nil
}

var errDecodedTooLarge = fmt.Errorf("the data or its JSON exceeds the limit of %d bytes", registry.MaxDecodedBytes)

// decodeText returns a JSON string, unless the text is a JSON object or array already.
func (f Format) decodeText(data []byte) (text []byte, err error) {
	if len(data) > registry.MaxDecodedBytes {
		return nil, errDecodedTooLarge
	}
	units, err := f.codeUnits(data)
	if err != nil {
		return nil, err
	}
	text = []byte(string(utf16.Decode(units)))
	if v := jsontext.Value(text); v.Kind() != '{' && v.Kind() != '[' || !v.IsValid() {
		text, err = jsontext.AppendQuote(nil, text)
	}
	if len(text) > registry.MaxDecodedBytes {
		return nil, errDecodedTooLarge
	}
	return text, err
}

// codeUnits converts text to UTF-16, whose first 256 code units are Latin-1.
func (f Format) codeUnits(data []byte) (units []uint16, err error) {
	var order binary.ByteOrder = binary.BigEndian
	switch {
	case f == Latin1:
		for _, b := range data {
			units = append(units, uint16(b))
		}
		return units, nil
	case len(data)%2 != 0:
		return nil, fmt.Errorf("the data has %d bytes; UTF-16 has an even number", len(data))
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		data = data[2:]
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		data, order = data[2:], binary.LittleEndian
	case f == UTF16LE:
		order = binary.LittleEndian
	}
	for ; len(data) > 0; data = data[2:] {
		units = append(units, order.Uint16(data))
	}
	return units, nil
}
