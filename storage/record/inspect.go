package record

// Inspector sees the records of a batch while Check or Normalize walks them, so that a rule about their contents does
// not need to decompress the batch a second time. The batch may still turn out to be invalid.
type Inspector interface {
	// Inspect is called for each well-formed record, in order. It must not retain or modify its arguments.
	Inspect(index int32, key, value []byte, headers EncodedHeaders)
}

// EncodedHeaders holds the validated headers of a record in their encoded form.
type EncodedHeaders []byte

// Last returns the value of the last header with the given key, or nil if there is none.
func (h EncodedHeaders) Last(key string) (value []byte) {
	for c := (cursor{buf: h}); c.left() > 0; {
		if k, v := c.bytes(false), c.bytes(true); string(k) == key {
			value = v
		}
	}
	return value
}
