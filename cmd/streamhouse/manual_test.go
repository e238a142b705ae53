package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

var shareDir = flag.String("share", "", "write the manual pages and the completions of a release into this directory")

// tools/release.sh runs this test to generate the man pages and completion scripts, because no other package can import
// the commands.
func TestManualsAndCompletions(t *testing.T) {
	dir := cmp.Or(*shareDir, t.TempDir())
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	}
	for _, cmd := range everyCommand() {
		if cmd.IsAvailableCommand() {
			write("man/man1/"+pageName(cmd)+".1", manual(cmd))
		}
	}
	for shell, name := range map[string]string{
		"bash": "bash-completion/completions/streamhouse",
		"zsh":  "zsh/site-functions/_streamhouse",
		"fish": "fish/vendor_completions.d/streamhouse.fish",
	} {
		r := runWith(t.Context(), "completion", shell)
		require.Equal(t, exitOK, r.code, r.stderr)
		write(name, r.stdout)
	}
	for name, want := range map[string]string{
		"streamhouse-topic.1":   ".TP\n.BR streamhouse\\-topic\\-create (1)\n",
		"streamhouse-consume.1": `\fB\-o, \-\-output\fR \fIformat\fR` + "\noutput format: table, json or value (default value)\n",
	} {
		page, err := os.ReadFile(filepath.Join(dir, "man/man1", name))
		require.NoError(t, err)
		require.Contains(t, string(page), want)
	}
	require.Equal(t, `\&./a \-\-b \(aq\en\(aq \[u2026]`, roff(`./a --b '\n' …`))
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// manual returns the man page of a command.
func manual(cmd *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" StreamHouse Commands\n.nh\n.ad l\n", roff(strings.ToUpper(pageName(cmd))))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(pageName(cmd)), roff(cmd.Short))
	use := cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		use = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(&b, ".SH SYNOPSIS\n\\fB%s\\fR\n.SH DESCRIPTION\n", roff(use))
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), "\n\n") {
		if strings.Contains(paragraph, "  ") { // a list or a table keeps its lines
			fmt.Fprintf(&b, ".PP\n.nf\n%s\n.fi\n", roff(paragraph))
		} else {
			fmt.Fprintf(&b, ".PP\n%s\n", roff(paragraph))
		}
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(pageName(sub)), roff(sub.Short))
		}
	}
	b.WriteString(".SH OPTIONS\n")
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) { manualFlag(&b, f) })
	if cmd.HasExample() {
		fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(strings.TrimSpace(strings.ReplaceAll(cmd.Example, "\n  ", "\n"))))
	}
	if cmd.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", roff(pageName(cmd.Parent())))
	}
	return b.String()
}

func manualFlag(b *strings.Builder, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	kind, help := pflag.UnquoteUsage(f)
	if hasDefault(f) {
		help += " (default " + f.DefValue + ")"
	}
	fmt.Fprintf(b, ".TP\n\\fB%s\\fR \\fI%s\\fR\n%s\n", roff(flagNames(f)), roff(kind), roff(help))
}

// roffEscapes escapes the characters that roff would interpret, or replace with typographic forms that a shell rejects.
var roffEscapes = map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '`': `\(ga`, '~': `\(ti`, '^': `\(ha`}

// roff escapes text so that a man page shows it literally.
func roff(text string) string {
	var b strings.Builder
	for i, r := range text {
		switch {
		case r == '.' && (i == 0 || text[i-1] == '\n'):
			b.WriteString(`\&.`)
		case r > unicode.MaxASCII:
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteString(cmp.Or(roffEscapes[r], string(r)))
		}
	}
	return b.String()
}
