package main

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/units"
)

// helpColumns is the width at which generated help is wrapped.
const helpColumns = 94

// topicConfigsHelp lists the topic configs. Each item starts on a new line.
func topicConfigsHelp() string {
	var b strings.Builder
	for _, c := range fsm.DocumentedConfigs() {
		line := "\n*"
		for word := range strings.FieldsSeq(c.Key + " (" + configDefaultText(c) + "): " + c.Description) {
			if len(line)+len(word) > helpColumns {
				b.WriteString(line)
				line = "\n "
			}
			line += " " + word
		}
		b.WriteString(line)
	}
	return b.String()
}

// configDefaultText returns the default of a topic config in the form that is easiest to read.
func configDefaultText(c fsm.TopicConfig) string {
	switch n, _ := strconv.ParseInt(c.Default, 10, 64); {
	case c.Default == "":
		return "the node's setting"
	case n == math.MaxInt64:
		return "no limit"
	case n > 0 && strings.HasSuffix(c.Key, ".ms"):
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	case strings.HasSuffix(c.Default, string(fsm.TopicNameStrategy)): // The Java package is optional.
		return string(fsm.TopicNameStrategy)
	default:
		return c.Default
	}
}
