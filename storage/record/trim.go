package record

// TrimBefore returns a batch of the records at or after offset, with offset as its base offset. The result is b itself
// if b starts at or after offset, and nil if b ends before it. The errors are *TooLargeError and *CorruptError.
func (b Batch) TrimBefore(offset int64) (Batch, error) {
	switch {
	case b.BaseOffset() >= offset:
		return b, nil
	case b.NextOffset() <= offset:
		return nil, nil
	}
	data, err := b.records(nil, MaxDecompressedBytes)
	if err != nil {
		return nil, err
	}
	kept := newSelection(nil)
	err = b.walk(data, func(r Record, encoded []byte) bool {
		if r.Offset >= offset {
			kept.data = appendRenumbered(kept.data, &cursor{buf: encoded}, r.Offset-offset)
			kept.count(&r)
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return kept.appendBatch(nil, b, offset, b.Compression())
}
