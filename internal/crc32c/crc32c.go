// Package crc32c combines CRC32C checksums, so that several checksums over the same data need only one pass over it.
package crc32c

import "hash/crc32"

// powers[i] is x^(2^i) modulo the CRC polynomial. Bits are reversed: the highest bit holds the coefficient of x^0.
var powers = func() (p [64]uint32) {
	p[0] = 1 << 30
	for i := range p[1:] {
		p[i+1] = multiply(p[i], p[i])
	}
	return p
}()

// multiply multiplies two polynomials modulo the CRC polynomial. It avoids branches on their bits, which the processor
// cannot predict.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}

// Join returns the CRC of the concatenation of two byte strings, given the CRC of each and the length n of the second.
// Appending n bytes multiplies the first CRC by x^(8n), which takes one multiplication for each bit that is set in n.
func Join(first, second uint32, n int) uint32 {
	for i := 3; n > 0; i, n = i+1, n>>1 {
		if n&1 == 1 {
			first = multiply(powers[i], first)
		}
	}
	return first ^ second
}
