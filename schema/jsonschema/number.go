package jsonschema

import (
	"cmp"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

const (
	maxNumberLength   = 1000
	maxExponentDigits = 18
)

// decimal is the exact number sign × digits × 10^exponent. No operation expands the exponent, so 1e999999999 is as
// cheap as 1.
type decimal struct {
	sign     int
	digits   string // No leading or trailing zeros, and empty for zero.
	exponent int64
}

// numberKind returns the kind of a JSON number, or an error if the literal exceeds the limits.
func numberKind(literal string) (kinds, error) {
	if len(literal) > maxNumberLength {
		return 0, fmt.Errorf("a number has more than %d characters", maxNumberLength)
	}
	if _, exponent := cutExponent(literal); len(strings.TrimLeft(exponent, "+-0")) > maxExponentDigits {
		return 0, fmt.Errorf("the exponent of a number has more than %d digits", maxExponentDigits)
	}
	if parseDecimal(literal).exponent < 0 {
		return kindFraction, nil
	}
	return kindInteger, nil
}

func cutExponent(literal string) (mantissa, exponent string) {
	for i := range len(literal) {
		if literal[i] == 'e' || literal[i] == 'E' {
			return literal[:i], literal[i+1:]
		}
	}
	return literal, ""
}

// parseDecimal converts a literal that numberKind accepts.
func parseDecimal(literal string) decimal {
	d := decimal{sign: 1}
	if literal[0] == '-' {
		d.sign, literal = -1, literal[1:]
	}
	mantissa, exponent := cutExponent(literal)
	if exponent != "" {
		d.exponent, _ = strconv.ParseInt(exponent, 10, 64) // The limit on the digits rules out an error.
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	if digits == "" {
		return decimal{}
	}
	d.digits = strings.TrimRight(digits, "0")
	d.exponent += int64(len(digits) - len(d.digits) - len(fraction))
	return d
}

func (d decimal) compare(other decimal) int {
	if d.sign != other.sign {
		return cmp.Compare(d.sign, other.sign)
	}
	magnitude := cmp.Compare(d.exponent+int64(len(d.digits)), other.exponent+int64(len(other.digits)))
	return d.sign * cmp.Or(magnitude, strings.Compare(d.digits, other.digits))
}

// isMultipleOf reports whether d is an integer multiple of a positive divisor.
func (d decimal) isMultipleOf(divisor decimal) bool {
	if d.sign == 0 {
		return true
	}
	if d.exponent < divisor.exponent {
		return false
	}
	// Further zeros only add the factors 2 and 5, of which the divisor has fewer than four for each digit.
	zeros := min(d.exponent-divisor.exponent, 4*int64(len(divisor.digits)))
	dividend := d.digits + strings.Repeat("0", int(zeros))
	if small, err := strconv.ParseUint(divisor.digits, 10, 60); err == nil {
		var remainder uint64
		for i := range len(dividend) {
			remainder = (remainder*10 + uint64(dividend[i]-'0')) % small
		}
		return remainder == 0
	}
	a, _ := new(big.Int).SetString(dividend, 10)
	b, _ := new(big.Int).SetString(divisor.digits, 10)
	return a.Mod(a, b).Sign() == 0
}

// divisionSteps estimates the cost of isMultipleOf.
func divisionSteps(d, divisor decimal) int { return len(d.digits) + 4*len(divisor.digits) }

// count converts a non-negative integer, and saturates at unlimited.
func (d decimal) count() int {
	if d.exponent+int64(len(d.digits)) > 9 {
		return unlimited
	}
	n, _ := strconv.Atoi("0" + d.digits + strings.Repeat("0", int(d.exponent))) // At most nine digits always fit.
	return n
}
