// Package cli implements the command line and the output that the Go drivers share. Package matrix documents both.
package cli

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Args are the arguments of every command.
type Args struct {
	Bootstrap, Topic string
	Count            int
}

// Driver holds the implementation of each command. Idempotent is nil for a client without an idempotent producer.
type Driver struct {
	Produce    func(a Args, codec string)
	Idempotent func(a Args)
	Consume    func(a Args, group string)
}

// Run executes the command that os.Args names.
func (d Driver) Run() {
	if len(os.Args) < 5 {
		panic("usage: driver produce|idempotent|consume BOOTSTRAP TOPIC COUNT [CODEC...|GROUP]")
	}
	count, err := strconv.Atoi(os.Args[4])
	Check(err)
	a := Args{Bootstrap: os.Args[2], Topic: os.Args[3], Count: count}
	switch os.Args[1] {
	case "produce":
		for _, codec := range os.Args[5:] {
			d.Produce(a, codec)
		}
	case "idempotent":
		d.Idempotent(a)
	case "consume":
		d.Consume(a, os.Args[5])
	default:
		panic(fmt.Sprintf("unknown command %q; expected produce, idempotent or consume", os.Args[1]))
	}
}

// Check panics if err is not nil.
func Check(err error) {
	if err != nil {
		panic(err)
	}
}

// Record returns the key and the value of the ith record with the given key prefix.
func Record(prefix string, i int) (key, value []byte) {
	k := prefix + "-" + strconv.Itoa(i)
	return []byte(k), []byte(strings.Repeat(k, 20))
}

// Pause waits for the interval between two records of the idempotent command.
func Pause() { <-time.After(2 * time.Millisecond) }

// Produced prints the result of a write.
func Produced(key []byte, err error) {
	if err != nil {
		fmt.Printf("failed %s %q\n", key, err)
		return
	}
	fmt.Printf("acked %s\n", key)
}

// Consumed prints a record that was read.
func Consumed(partition int, offset int64, key, value []byte) {
	fmt.Printf("record %d %d %s %s\n", partition, offset, key, value)
}
