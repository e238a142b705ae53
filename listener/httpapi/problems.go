package httpapi

import "regexp"

// problemTexts rewords huma's validation messages, which forms show to people. The first match applies.
var problemTexts = []struct {
	message *regexp.Regexp
	plain   string
}{
	{regexp.MustCompile(`^expected (array )?length >= 1$`), "must not be empty"},
	{regexp.MustCompile(`^expected length >= (.+)`), "must have at least $1 characters"},
	{regexp.MustCompile(`^expected length <= (.+)`), "must have at most $1 characters"},
	{regexp.MustCompile(`^expected array length >= (.+)`), "must have at least $1 items"},
	{regexp.MustCompile(`^expected array length <= (.+)`), "must have at most $1 items"},
	{regexp.MustCompile(`^expected number >= (.+)`), "must be at least $1"},
	{regexp.MustCompile(`^expected number <= (.+)`), "must be at most $1"},
	{regexp.MustCompile(`^expected string to be (\d.+)`), "must have $1"},
	{regexp.MustCompile(`^expected value to be one of "(.+)"`), "must be one of $1"},
	{regexp.MustCompile(`^expected required property (.+) to be present`), "must have the field $1"},
}

func plainProblem(message string) string {
	for _, p := range problemTexts {
		if p.message.MatchString(message) {
			return p.message.ReplaceAllString(message, p.plain)
		}
	}
	return message
}
