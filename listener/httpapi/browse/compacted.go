package browse

// maxExtensions lets a search end although it is slower than the producers.
const maxExtensions = 8

// extend moves the end of a finished forward lane past the records that may have replaced removed ones, and returns by
// how many offsets. A key that is updated during a read would otherwise be missing, although it was never deleted.
func (l *lane) extend() int64 {
	if l.backward || l.endsEarly || l.remaining() > 0 || l.extensions == maxExtensions {
		return 0
	}
	l.extensions++
	l.to = max(l.to, l.reader.ReplacementsEnd(l.partition))
	return l.remaining()
}
