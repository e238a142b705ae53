package jsonschema

import (
	"regexp"
	"strconv"
	"strings"
)

// stringOrNumber matches the tokens of a printed schema that can contain digits.
var stringOrNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// Identity compares numbers by their digits and their scale, because Confluent's registry reads them into a BigDecimal.
// It prints 1e-05 as 0.00001, but distinguishes 1.0 from 1.
func (s *parsed) Identity(normalize bool) string {
	text := s.canonical
	if normalize {
		text = s.normalized
	}
	return stringOrNumber.ReplaceAllStringFunc(text, func(token string) string {
		if token[0] == '"' {
			return token
		}
		mantissa, power, hasPower := strings.Cut(strings.ToLower(token), "e")
		exponent, err := strconv.ParseInt(power, 10, 32)
		if hasPower && err != nil {
			return token
		}
		whole, fraction, _ := strings.Cut(mantissa, ".")
		digits := strings.TrimLeft(whole+fraction, "-0")
		if token[0] == '-' && digits != "" {
			digits = "-" + digits
		}
		return digits + "e" + strconv.FormatInt(exponent-int64(len(fraction)), 10)
	})
}
