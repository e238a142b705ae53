package history

type wrongError struct {
	at        int64
	client    string
	partition Partition
	err       error
}

// WrongError records that a client got an error that no fault explains, such as an unknown topic although the topic is
// never deleted. The partition's number is -1 if it is unknown.
func (h *History) WrongError(client string, p Partition, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wrongErrors = append(h.wrongErrors, wrongError{h.tickLocked(), client, p, err})
}

func (c *checker) checkWrongErrors() {
	for _, w := range c.h.wrongErrors {
		c.report(WrongError, w.partition, "%s got this error at %s: %v", w.client, c.h.timeOf(w.at), w.err)
	}
}
