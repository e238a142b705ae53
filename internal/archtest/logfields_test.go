package archtest

import (
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/replica"
)

// raftLibrary is the only library whose fields reach the log. The adapters of the others log text.
const raftLibrary = "github.com/hashicorp/raft"

// logFields maps the key of a log field to its JSON types, and each type to the places that use it.
type logFields map[string]map[string][]string

// A log store such as Elasticsearch rejects a line if one of its fields had another type in an earlier line.
func TestLogFieldsHaveOneType(t *testing.T) {
	fields := findLog(t).fields
	require.Contains(t, fields["shard"], "number")
	require.Contains(t, fields["last-index"], "number", "a field of the Raft library")
	for key, places := range fields {
		if len(places) > 1 || places["unknown"] != nil {
			t.Errorf("the log field %q must have one known type; rename it or convert its value: %v", key, places)
		}
	}
}

// nodeLog describes what a node can log.
type nodeLog struct {
	fields logFields
	// messages maps each message to the keys that are passed along with it.
	messages map[string][]string
}

// foundLog caches the result of findLog, which takes seconds. The tests of this package do not run in parallel.
var foundLog *nodeLog

func findLog(t *testing.T) *nodeLog {
	t.Helper()
	if foundLog != nil {
		return foundLog
	}
	log := &nodeLog{fields: make(logFields), messages: make(map[string][]string)}
	inspectNode(t, func(place string, info *types.Info, n ast.Node) {
		var keys []string
		args := logArguments(info, n)
		for i := 0; i+1 < len(args); i++ {
			if key, ok := constantString(info, args[i]); ok {
				i++
				keys = append(keys, key)
				log.fields.add(key, jsonType(info.TypeOf(args[i])), place)
			}
		}
		// The message precedes the keys. A call that spreads a list has keys that cannot be seen here.
		if call, ok := n.(*ast.CallExpr); ok && args != nil && len(call.Args) > len(args) {
			if message, ok := constantString(info, call.Args[len(call.Args)-len(args)-1]); ok {
				log.messages[message] = append(log.messages[message], keys...)
			}
		}
	})
	foundLog = log
	return log
}

func constantString(info *types.Info, e ast.Expr) (string, bool) {
	v := info.Types[e].Value
	if v == nil || v.Kind() != constant.String {
		return "", false
	}
	return constant.StringVal(v), true
}

func (f logFields) add(key, jsonType, place string) {
	if strings.HasPrefix(place, raftLibrary) && slices.Contains(replica.TextLogFields, key) {
		jsonType = "string"
	}
	if f[key] == nil {
		f[key] = make(map[string][]string)
	}
	f[key][jsonType] = append(f[key][jsonType], place)
}

// logArguments returns the keys and values that n passes to a logger, or collects for one.
func logArguments(info *types.Info, n ast.Node) []ast.Expr {
	isList := func(t types.Type) bool { return t != nil && (t.String() == "[]any" || t.String() == "[]interface{}") }
	if list, ok := n.(*ast.CompositeLit); ok && isList(info.TypeOf(list)) {
		return list.Elts
	}
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return nil
	}
	signature, ok := info.TypeOf(call.Fun).(*types.Signature)
	if !ok || call.Ellipsis.IsValid() {
		return nil
	}
	if info.TypeOf(call).String() == "log/slog.Attr" {
		return call.Args
	}
	last := signature.Params().Len() - 1
	if !signature.Variadic() || !isList(signature.Params().At(last).Type()) || strings.HasPrefix(types.ExprString(call.Fun), "fmt.") ||
		last > 0 && signature.Params().At(last-1).Name() == "format" {
		return nil
	}
	return call.Args[last:]
}

// jsonType returns the type that a value has in the log. It follows formatField in package observability.
func jsonType(t types.Type) string {
	methods := types.NewMethodSet(t)
	if t.String() == "time.Duration" || methods.Lookup(nil, "Error") != nil || methods.Lookup(nil, "MarshalText") != nil {
		return "string"
	}
	switch u := t.Underlying().(type) {
	case *types.Basic:
		if u.Info()&types.IsNumeric != 0 {
			return "number"
		}
		if u.Info()&types.IsBoolean != 0 {
			return "boolean"
		}
	case *types.Slice:
		if element, ok := u.Elem().Underlying().(*types.Basic); ok && element.Kind() != types.Byte {
			return "list of " + jsonType(element)
		}
	case *types.Interface:
		if u.Empty() {
			return "unknown"
		}
	}
	return "string"
}

// inspectNode visits the type-checked syntax of all packages that can write fields to a node's log.
func inspectNode(t *testing.T, visit func(place string, info *types.Info, n ast.Node)) {
	t.Helper()
	const format = `{{.ImportPath}}|{{.Export}}|{{.Dir}}|{{join .GoFiles " "}}`
	cmd := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-f", format, module+"node")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	require.NoError(t, err)
	fset, exports := token.NewFileSet(), make(map[string]string)
	cfg := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for line := range strings.Lines(string(out)) { // A package follows its dependencies.
		columns := strings.Split(line, "|")
		path, dir := columns[0], columns[2]
		exports[path] = columns[1]
		if path != raftLibrary && (!strings.HasPrefix(path, module) || strings.HasPrefix(path, module+"api/") || path == module+"client") {
			continue
		}
		var files []*ast.File
		for name := range strings.FieldsSeq(columns[3]) {
			file, err := parser.ParseFile(fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			files = append(files, file)
		}
		info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue)}
		_, err := cfg.Check(path, fset, files, info)
		require.NoError(t, err)
		for _, file := range files {
			name := filepath.Base(fset.File(file.Pos()).Name())
			if path == raftLibrary && strings.HasPrefix(name, "testing") {
				continue
			}
			place := strings.TrimPrefix(path, module) + "/" + name
			for n := range ast.Preorder(file) {
				visit(place, info, n)
			}
		}
	}
}
