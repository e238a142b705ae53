package avro

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// Larger decimals are treated as plain bytes, because converting between bases takes quadratic time.
const (
	maxDecimalBytes  = 256
	maxDecimalScale  = 600
	maxDecimalDigits = 620
)

var decimalSyntax = regexp.MustCompile(`^(-?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d{1,4}))?$`)

// appendDecimal appends a big-endian two's-complement integer as an exact JSON number with scale decimal places.
func appendDecimal(out, unscaled []byte, scale int) []byte {
	var buffer [24]byte
	var digits []byte
	if len(unscaled) <= 8 {
		i := int64(int8(unscaled[0]))
		for _, b := range unscaled[1:] {
			i = i<<8 | int64(b)
		}
		digits = strconv.AppendInt(buffer[:0], i, 10)
	} else {
		i := new(big.Int).SetBytes(unscaled)
		if unscaled[0] >= 0x80 {
			i.Sub(i, new(big.Int).Lsh(big.NewInt(1), uint(8*len(unscaled))))
		}
		digits = i.Append(nil, 10)
	}
	if digits[0] == '-' {
		out, digits = append(out, '-'), digits[1:]
	}
	whole := max(len(digits)-scale, 0)
	if out = append(out, digits[:whole]...); whole == 0 {
		out = append(out, '0')
	}
	if scale > 0 {
		out = append(out, '.')
		for range scale - len(digits) {
			out = append(out, '0')
		}
	}
	return append(out, digits[whole:]...)
}

// isDecimal reports whether a string holds a number and not the bytes of a decimal.
func isDecimal(text string) bool {
	return len(text) <= maxDecimalBytes && decimalSyntax.MatchString(text)
}

// wholeNumber is like integer, but also accepts notations such as 1.0 and 1e3, in which data frames export integers. It
// never rounds.
func (v *value) wholeNumber(bits int) (int64, bool) {
	const maxZeros = 18 // of a long
	if v == nil || v.kind != jsonNumber || !isDecimal(v.text) {
		return 0, false
	}
	parts := decimalSyntax.FindStringSubmatch(v.text)
	digits, zeros := significantDigits(parts)
	if digits == "" || zeros < 0 || zeros > maxZeros {
		return 0, digits == ""
	}
	i, err := strconv.ParseInt(parts[1]+digits+strings.Repeat("0", zeros), 10, bits)
	return i, err == nil
}

// significantDigits returns the digits of a match of decimalSyntax without the zeros at either end, and the power of ten
// by which they are multiplied.
func significantDigits(parts []string) (digits string, power int) {
	exponent, _ := strconv.Atoi(parts[4]) // A missing exponent is 0.
	all := strings.TrimLeft(parts[2]+parts[3], "0")
	digits = strings.TrimRight(all, "0")
	return digits, exponent - len(parts[3]) + len(all) - len(digits)
}

// decimalBytes converts a number to the bytes of the decimal type n. It never rounds.
func decimalBytes(n *node, v *value) ([]byte, error) {
	parts := decimalSyntax.FindStringSubmatch(v.text)
	if parts == nil {
		return nil, fmt.Errorf("the exponent of %s is too large for a decimal", v)
	}
	digits, zeros := significantDigits(parts)
	zeros += n.scale
	i := new(big.Int)
	if digits != "" {
		if zeros < 0 {
			return nil, fmt.Errorf("the value %s has more than %d decimal places", v, n.scale)
		}
		if precision := min(n.precision, maxDecimalDigits); len(digits)+zeros > precision {
			return nil, fmt.Errorf("the value %s exceeds the precision of %d digits, of which %d are decimal places", v, precision, n.scale)
		}
		i.SetString(parts[1]+digits+strings.Repeat("0", zeros), 10)
	}
	negative := i.Sign() < 0
	if negative {
		i.Not(i)
	}
	size := i.BitLen()/8 + 1
	if n.kind == kindFixed {
		if size > n.size {
			return nil, fmt.Errorf("the value %s does not fit in %d bytes", v, n.size)
		}
		size = n.size
	}
	out := i.FillBytes(make([]byte, size))
	if negative {
		for k := range out {
			out[k] = ^out[k]
		}
	}
	return out, nil
}
