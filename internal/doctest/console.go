package doctest

import (
	"regexp"
	"strings"
)

// ConsoleBlock matches a block of commands and their output.
var ConsoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")

// ConsoleStep is a command on a page of the manual, and the output that the page shows below it.
type ConsoleStep struct{ Command, Shown string }

// ConsoleSteps returns the commands in the "console" blocks of a page. A command continues on the next line if it ends
// with a pipe or a backslash, or within single quotes.
func ConsoleSteps(page string) (steps []ConsoleStep) {
	for _, block := range ConsoleBlock.FindAllStringSubmatch(page, -1) {
		for _, text := range strings.Split("\n"+block[1], "\n$ ")[1:] {
			command, shown, _ := strings.Cut(text, "\n")
			for shown != "" && (strings.HasSuffix(command, "|") || strings.HasSuffix(command, `\`) || strings.Count(command, "'")%2 == 1) {
				var line string
				line, shown, _ = strings.Cut(shown, "\n")
				command += "\n" + line
			}
			steps = append(steps, ConsoleStep{command, shown})
		}
	}
	return steps
}

// MatchesOutput reports whether a command printed what the page shows. A line "..." on the page matches any number of
// lines, and "..." within a line matches any part of that line. The comparison ignores spacing, blank lines, make's own
// messages, and text that matches variable.
func MatchesOutput(shown, printed string, variable *regexp.Regexp) bool {
	var pattern strings.Builder
	for line := range strings.Lines(normalizeOutput(shown, variable)) {
		if line == "...\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), regexp.QuoteMeta("..."), `.*`))
		}
	}
	return regexp.MustCompile(`\A` + pattern.String() + `\z`).MatchString(normalizeOutput(printed, variable))
}

func normalizeOutput(output string, variable *regexp.Regexp) string {
	var normalized strings.Builder
	for line := range strings.Lines(output) {
		if line = strings.Join(strings.Fields(line), " "); line != "" && !strings.HasPrefix(line, "make[") {
			normalized.WriteString(variable.ReplaceAllString(line, "_") + "\n")
		}
	}
	return normalized.String()
}
