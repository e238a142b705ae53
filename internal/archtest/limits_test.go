package archtest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each row of docs/reference/limits.md ends with a comment that names the sources of its figures: constants, as in
// shard/txn.MaxIDs, the defaults of settings, as in setting:log-max-bytes, or Go files that have a figure as a literal. A figure
// that the code computes from the other sources is marked as in derived:20s.
//
// Every figure in the Value column must come from a source, and every constant and default must appear in the row.
func TestLimitsMatchTheCode(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "limits.md"))
	require.NoError(t, err)
	code, rows := make(declarations), 0
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "|") && !strings.HasPrefix(line, "| Limit |") && !strings.HasPrefix(line, "| ---") {
			rows++
			if err := code.checkRow(line); err != nil {
				t.Errorf("%v:\n%s", err, line)
			}
		}
	}
	require.Greater(t, rows, 100, "too few rows were found")
}

func TestWrongLimitsAreDetected(t *testing.T) {
	code := make(declarations)
	require.NoError(t, code.checkRow("| Wait | 60 s, and 32,767 bytes <!-- time.Minute math.MaxInt16 --> |"))
	for row, want := range map[string]string{
		"| Wait | 61 s <!-- time.Minute --> |":           "time.Minute is 60000000000",
		"| Wait | 60 s, or 2 MiB <!-- time.Minute --> |": "no source has the value 2097152",
		"| Wait | 60 s |":                                     "no source has the value",
		"| Wait | 60 s <!-- time.Moment --> |":                "is not an integer constant",
		"| Size | 3 KiB <!-- setting:max-record-bytes --> |":  "setting:max-record-bytes is",
		"| Size | 3 KiB <!-- setting:max-nothing-bytes --> |": "has no numeric default",
	} {
		assert.ErrorContains(t, code.checkRow(row), want)
	}
}

var (
	sourcesComment = regexp.MustCompile(`<!--(.*)-->`)
	// notAFigure matches code, link targets, names such as UTF-8, fractions, and estimates that follow from other limits.
	notAFigure = regexp.MustCompile("`[^`]*`" + `|\]\([^)]*\)|[A-Z]+-\d+|\d/\d|(?i:about) [\d,]+( MiB)?`)
	figure     = regexp.MustCompile(`\b(\d+(?:[,_]\d{3})*) ?(KiB|MiB|GiB|ms|s|minute|m|hour|h|day|d)?s?\b`)
	unitValues = map[string]time.Duration{
		"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "ms": time.Millisecond, "s": time.Second,
		"m": time.Minute, "minute": time.Minute, "h": time.Hour, "hour": time.Hour, "d": 24 * time.Hour, "day": 24 * time.Hour,
	}
)

// figures returns the numbers in a text, with sizes in bytes and durations in nanoseconds.
func figures(text string) (values []int64) {
	for _, m := range figure.FindAllStringSubmatch(text, -1) {
		if n, err := strconv.ParseInt(strings.NewReplacer(",", "", "_", "").Replace(m[1]), 10, 64); err == nil {
			values = append(values, n*int64(unitValues[m[2]]))
		}
	}
	return values
}

// declarations caches packages by import path. Only their constants are reliable.
type declarations map[string]*types.Package

func (d declarations) checkRow(row string) error {
	var sources []string
	if m := sourcesComment.FindStringSubmatch(row); m != nil {
		sources, row = strings.Fields(m[1]), strings.Replace(row, m[0], "", 1)
	}
	known := []int64{0, 1} // as in "1 to 249 characters"
	for _, source := range sources {
		if strings.HasSuffix(source, ".go") {
			text, err := os.ReadFile(filepath.Join(root, source))
			if err != nil {
				return err
			}
			for _, literal := range figures(string(text)) {
				known = append(known, literal, literal*int64(time.Millisecond))
			}
			continue
		}
		value, err := d.value(source)
		if err != nil {
			return err
		}
		if !slices.Contains(figures(row), value) {
			return fmt.Errorf("%s is %d, which the row does not state", source, value)
		}
		known = append(known, value)
	}
	for _, value := range figures(notAFigure.ReplaceAllString(strings.Split(row, "|")[2], "")) {
		if !slices.Contains(known, value) {
			return fmt.Errorf("no source has the value %d; name one in the row's comment", value)
		}
	}
	return nil
}

// value returns a constant, or a setting's default from the generated table of settings.
func (d declarations) value(source string) (int64, error) {
	if text, ok := strings.CutPrefix(source, "derived:"); ok {
		return figures(text)[0], nil
	}
	if name, ok := strings.CutPrefix(source, "setting:"); ok {
		page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "configuration.md"))
		m := regexp.MustCompile("(?m)^\\| `--" + name + "` \\|[^|]*\\|[^|]*\\| `(\\d\\w*)`").FindSubmatch(page)
		if m == nil {
			return 0, errors.Join(fmt.Errorf("%s has no numeric default", source), err)
		}
		return figures(string(m[1]))[0], nil
	}
	path, name, _ := strings.Cut(source, ".")
	pkg, err := d.Import(path)
	if err != nil {
		return 0, err
	}
	c, ok := pkg.Scope().Lookup(name).(*types.Const)
	if !ok || c.Val().Kind() != constant.Int {
		return 0, fmt.Errorf("%s is not an integer constant", source)
	}
	value, _ := constant.Int64Val(c.Val())
	if strings.HasSuffix(name, "Ms") {
		value *= int64(time.Millisecond)
	}
	return value, nil
}

// Import type-checks a package from its source, because export data omits unexported constants. Limits depend on no
// package outside this module except time and math, so other imports fail and the resulting errors are ignored.
func (d declarations) Import(path string) (*types.Package, error) {
	path = strings.TrimPrefix(path, module)
	if pkg, ok := d[path]; ok {
		return pkg, nil
	}
	dir := filepath.Join(root, path)
	if path == "time" || path == "math" {
		// A binary that is built with -trimpath does not know its GOROOT.
		goroot, err := exec.Command("go", "env", "GOROOT").Output()
		if err != nil {
			return nil, err
		}
		dir = filepath.Join(strings.TrimSpace(string(goroot)), "src", path)
	}
	listed, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	fset, files := token.NewFileSet(), make([]*ast.File, len(listed.GoFiles))
	for i, name := range listed.GoFiles {
		if files[i], err = parser.ParseFile(fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution); err != nil {
			return nil, err
		}
	}
	d[path], _ = (&types.Config{Importer: d, IgnoreFuncBodies: true, Error: func(error) {}}).Check(path, fset, files, nil)
	return d[path], nil
}
