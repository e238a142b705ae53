//go:build !linux

package harness

import "errors"

func servePacketQueue(string, uint16, Shaper) (stop func() error, err error) {
	return nil, errors.New("shaping packets requires Linux")
}
