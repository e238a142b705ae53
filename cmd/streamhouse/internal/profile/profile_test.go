package profile

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/decodecost/costtest"
)

const sample = `# My clusters.
current: prod
profiles:
  # Be careful.
  prod:
    addr: ['n1:1', 'n2:1']
    token-file: old # rotated weekly
`

func writeFile(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "profiles.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), mode))
	require.NoError(t, os.Chmod(path, mode))
	return path
}

func TestEditKeepsCommentsInEveryEncoding(t *testing.T) {
	utf16 := "\xff\xfe" + strings.Join(strings.Split(sample, ""), "\x00") + "\x00"
	for _, text := range []string{sample, "\uFEFF" + strings.ReplaceAll(sample, "\n", "\r\n"), utf16} {
		path := writeFile(t, text, 0o644)
		require.NoError(t, Update(path, func(f *File) error {
			p, err := f.Get(f.Current())
			require.NoError(t, err)
			require.Equal(t, Profile{Addr: "n1:1,n2:1", TokenFile: "old"}, p)
			p[TokenFile] = "new"
			return f.Put("prod", p)
		}))
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, strings.Replace(sample, "old", "new", 1), string(got))
	}
}

func TestInvalidFiles(t *testing.T) {
	const p = "profiles:\n  p:\n    addr: a:1\n"
	for text, want := range map[string]string{
		"SECRET":                              `:1: the file must consist of "key: value" lines`,
		"profile: {}":                         `:1: the file has the unknown key "profile" (did you mean profiles?)`,
		p + "    tls_ca: x":                   `:4: profile p has the unknown key "tls_ca" (did you mean tls-ca?)`,
		p + "    token:SECRET\n":              "could not find expected ':'",
		"profiles: {p: {tokn:SECRET}}":        `unknown key "tokn"`,
		p + "    token: [SECRET]":             ":4: token must be a plain value",
		p + "    token: SECRET\n    token: b": `:5: profile p has the key "token" twice`,
		p + "  p:\n    addr: b:1":             `:4: profiles has the key "p" twice`,
		p + "    tls-key: k":                  ":2: profile p: tls-cert and tls-key must be set together",
		p + "    token: a\n    token-file: b": "token cannot be combined with token-file",
		"profiles:\n  p:":                     ":2: profile p: addr must be set",
		"profiles: {a b: {addr: x}}":          `profile name "a b" must be`,
		"profiles: {a: &x {addr: x}, b: *x}":  "profile b must consist of",
		p + "---\n" + p:                       "only one YAML document",
		strings.Repeat("#", maxFileBytes) + p: "larger than the limit",
	} {
		_, err := Load(writeFile(t, text, 0o600))
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "SECRET")
	}
}

func TestTokenRequiresAPrivateFile(t *testing.T) {
	for mode, private := range map[os.FileMode]bool{0o600: true, 0o400: true, 0o640: false, 0o604: false} {
		path := writeFile(t, "profiles: {p: {addr: 'a:1', token: t}}", mode)
		f, err := Load(path)
		require.NoError(t, err)
		_, getErr := f.Get("p")
		for _, err := range []error{getErr, Update(path, func(*File) error { return nil })} {
			if private {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "chmod 600")
			}
		}
	}
}

func TestUpdateKeepsALinkAndWritesAPrivateFile(t *testing.T) {
	target, link := writeFile(t, "", 0o644), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.WriteFile(target+".tmp", nil, 0o644))
	require.NoError(t, os.Symlink(target, link))
	put := func(f *File) error { return f.Put("p", Profile{Addr: "a:1"}) }
	require.NoError(t, Update(link, put))
	f, err := Load(target)
	require.NoError(t, err)
	require.Equal(t, []string{"p"}, f.Names())
	require.EqualValues(t, 0o600, f.mode)
	require.ErrorContains(t, Update(t.TempDir(), put), "must be a regular file")
}

func TestConcurrentUpdatesLoseNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "profiles.yaml")
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			assert.NoError(t, Update(path, func(f *File) error { return f.Put(fmt.Sprint(i), Profile{Addr: "a:1"}) }))
		})
	}
	wg.Wait()
	f, err := Load(path)
	require.NoError(t, err)
	require.Len(t, f.Names(), 8)
}

func TestRandomEditsSurviveTheFile(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(list ...string) string { return list[rng.IntN(len(list))] }
	for _, text := range []string{"", "# empty\n", "---\n", "{}", "profiles:\ncurrent:\n", "profiles: {}"} {
		want, current := make(map[string]Profile), ""
		for range 200 {
			f, err := parse("f", []byte(text))
			require.NoError(t, err, text)
			require.Equal(t, want, f.profiles, text)
			require.Equal(t, current, f.Current(), text)
			switch name := pick("prod", "null", "true", "007", "1.0", "current"); rng.IntN(3) {
			case 0:
				p := Profile{Addr: pick("a:1,b:2", "[::1]:1"), TLSCA: pick("", "~", "a: b # c", "*é", "'\"", "a\nb")}
				require.NoError(t, f.Put(name, maps.Clone(p)))
				maps.DeleteFunc(p, func(_, value string) bool { return value == "" })
				want[name] = p
			case 1:
				f.Use(name)
				current = name
			default:
				f.Delete(name)
				delete(want, name)
				if current == name {
					current = ""
				}
			}
			encoded, err := f.encode()
			require.NoError(t, err)
			text = string(encoded)
		}
	}
}

// An edit of any valid file either fails or keeps the other profiles.
func FuzzEdit(f *testing.F) {
	f.Add([]byte(sample))
	f.Add([]byte("profiles: {a: {addr: x, token: ~}}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		before, err := parse("f", text)
		if err != nil {
			return
		}
		require.NoError(t, before.Put("added", Profile{Addr: "a:1"}))
		if text, err = before.encode(); err != nil {
			return
		}
		after, err := parse("f", text)
		require.NoError(t, err)
		require.Equal(t, before.profiles, after.profiles)
	})
}

func TestFileOfEmptyElementsIsRejectedUnparsed(t *testing.T) {
	text := []byte("profiles: [" + strings.Repeat("0,", 1<<18) + "]")
	costtest.RequireProportional(t, len(text), func() {
		_, err := parse("profiles.yaml", text)
		require.ErrorContains(t, err, "profiles.yaml has too many elements")
	})
}
