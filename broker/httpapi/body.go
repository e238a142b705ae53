package httpapi

import "io"

func (x *exchange) readBody() (release func(), err error) {
	x.body, err = io.ReadAll(io.LimitReader(x.r.Body, int64(x.s.cfg.MaxRequestBytes)))
	return func() {}, err
}
