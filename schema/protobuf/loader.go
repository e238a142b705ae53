package protobuf

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/streamhouse/streamhouse/schema"
)

// loader compiles a schema and the files that it imports.
type loader struct {
	dependencies map[string]string
	// units holds nil for a file that is being compiled.
	units    map[string]*unit
	symbols  linker.Symbols
	registry *protoregistry.Files
	// extensions and extensionNames index the extensions in registry.
	extensions     map[extensionKey]protoreflect.ExtensionDescriptor
	extensionNames map[protoreflect.Name]bool
	budget         budget
}

// unit is a compiled file.
type unit struct {
	// linked serves to compile the files that import this one. Everything else uses desc, which is smaller and indexed.
	linked linker.File
	desc   protoreflect.FileDescriptor
	// searchSteps is the cost of a lookup in the file. The compiler follows every path of public imports separately.
	searchSteps int
}

var errNoSuchImport = errors.New("no such import")

// importError is an error in an imported file.
type importError struct {
	path string
	err  error
}

func (e *importError) Error() string { return fmt.Sprintf("in the import %q: %v", e.path, e.err) }

func newLoader(source schema.Source) *loader {
	l := &loader{
		dependencies:   make(map[string]string, len(source.Dependencies)),
		units:          map[string]*unit{},
		registry:       &protoregistry.Files{},
		extensions:     map[extensionKey]protoreflect.ExtensionDescriptor{},
		extensionNames: map[protoreflect.Name]bool{},
		budget:         budget{factor: 1},
	}
	if source.Lenient {
		l.budget.factor = 2
	}
	for _, d := range source.Dependencies {
		l.dependencies[d.Name] = d.Text
	}
	return l
}

// rootName returns the file name of the schema itself. Confluent's clients know it as "default".
func (l *loader) rootName() string {
	for name := "default"; ; name += "_" {
		if _, taken := l.dependencies[name]; !taken {
			return name
		}
	}
}

// load returns the imported file with the given path. Only files that are imported get compiled.
func (l *loader) load(path string) (*unit, error) {
	if u, ok := l.units[path]; ok {
		if u == nil {
			return nil, fmt.Errorf("the imports form a cycle through %q", path)
		}
		return u, nil
	}
	text, ok := l.dependencies[path]
	if !ok {
		text, ok = builtinTexts[path]
	}
	l.units[path] = nil
	var u *unit
	var err error
	if ok {
		u, err = l.compile(path, text, true)
	} else if file := standardFile(path); file != nil {
		u, err = l.adopt(file)
	} else {
		return nil, errNoSuchImport
	}
	if err != nil {
		if _, nested := errors.AsType[*importError](err); !nested {
			err = &importError{path: path, err: err}
		}
		return nil, err
	}
	l.units[path] = u
	return u, nil
}

// loadImports loads the imports of a file. locate returns the prefix for an error about one of them.
func (l *loader) loadImports(paths []string, locate func(path string) string) ([]*unit, error) {
	units := make([]*unit, len(paths))
	for i, path := range paths {
		u, err := l.load(path)
		if errors.Is(err, errNoSuchImport) {
			return nil, fmt.Errorf("%sthe import %q is not built in: register it, and add a reference with that name", locate(path), path)
		}
		if err != nil {
			return nil, err
		}
		units[i] = u
	}
	return units, nil
}

// adopt adds a file that is linked into the program.
func (l *loader) adopt(file protoreflect.FileDescriptor) (*unit, error) {
	var imports linker.Files
	for _, imported := range elements(file.Imports()) {
		u, err := l.load(imported.Path())
		if err != nil {
			return nil, err
		}
		if u.desc != imported.FileDescriptor {
			// A registered dependency replaces the import, so the file has to be linked again.
			text, err := printFile(file, style{}, extensionResolver{})
			if err != nil {
				return nil, err
			}
			return l.compile(file.Path(), text, true)
		}
		imports = append(imports, u.linked)
	}
	linked, err := linker.NewFile(file, imports)
	if err != nil {
		return nil, err
	}
	return l.register(linked, file)
}

// compile compiles a file in either form.
func (l *loader) compile(name, text string, lenient bool) (*unit, error) {
	descriptor, err := decodeDescriptor(text)
	if err != nil {
		return nil, err
	}
	if descriptor != nil {
		if text, err = l.printDescriptor(name, descriptor); err != nil {
			return nil, err
		}
	}
	s, err := scan(text)
	if err != nil {
		return nil, err
	}
	if err := l.budget.chargeText(s); err != nil {
		return nil, err
	}
	u, err := l.compileText(name, s, lenient)
	if located, ok := errors.AsType[reporter.ErrorWithPos](err); ok {
		if descriptor != nil || located.GetPosition().Line == 0 {
			return nil, errors.New(located.Unwrap().Error())
		}
		return nil, fmt.Errorf("%s: %s", s.position(located.GetPosition().Offset), located.Unwrap().Error())
	}
	return u, err
}

func (l *loader) compileText(name string, s *scanned, lenient bool) (*unit, error) {
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(name, bytes.NewReader(s.text), handler)
	if err != nil {
		return nil, err
	}
	result, err := buildDescriptor(tree, !lenient)
	if err != nil {
		return nil, err
	}
	file := result.FileDescriptorProto()
	if err := l.budget.chargeSize(file); err != nil {
		return nil, err
	}
	file.WeakDependency = nil // A weak import differs from a plain one only in generated C++.
	locate := func(path string) string { return locateImport(tree, s, path) }
	imports, err := l.loadImports(file.Dependency, locate)
	if err != nil {
		return nil, err
	}
	if needsMetaImport(file, imports) {
		file.Dependency = append(file.Dependency, metaPath)
		if imports, err = l.loadImports(file.Dependency, locate); err != nil {
			return nil, err
		}
	}
	if err := l.budget.chargeLink(file, s, imports); err != nil {
		return nil, err
	}
	if lenient {
		dropUndefinedOptions(file, l.extensionNames)
	}
	entries := takeMapEntryOptions(file)

	linkedImports := make(linker.Files, len(imports))
	for i, u := range imports {
		linkedImports[i] = u.linked
	}
	linked, err := linker.Link(result, linkedImports, &l.symbols, handler)
	if err != nil {
		return nil, err
	}
	if _, err := options.InterpretOptions(linked, handler); err != nil {
		return nil, err
	}
	if !lenient {
		if err := linked.ValidateOptions(handler, &l.symbols); err != nil {
			return nil, err
		}
	}
	linked.RemoveAST()
	markMapEntries(entries)
	if err := detachOptions(file); err != nil {
		return nil, err
	}
	desc, err := protodesc.NewFile(file, l.registry)
	if err != nil {
		return nil, err
	}
	return l.register(linked, desc)
}

func (l *loader) register(linked linker.File, desc protoreflect.FileDescriptor) (*unit, error) {
	if err := l.registry.RegisterFile(desc); err != nil {
		return nil, err
	}
	for _, x := range extensionsIn(desc) {
		l.extensions[keyOf(x)] = x
		l.extensionNames[x.Name()] = true
	}
	imports := elements(desc.Imports())
	u := &unit{linked: linked, desc: desc, searchSteps: 1 + len(imports)/4}
	for _, imported := range imports {
		if imported.IsPublic {
			// The factor covers the search for cycles, which grows with the length of a chain of public imports.
			steps := l.units[imported.Path()].searchSteps
			u.searchSteps = min(u.searchSteps+steps+steps/64+len(imports)/16+1, maxLinkSteps)
		}
	}
	return u, nil
}

func locateImport(tree *ast.FileNode, s *scanned, path string) string {
	for _, decl := range tree.Decls {
		if node, ok := decl.(*ast.ImportNode); ok && node.Name.AsString() == path {
			return s.position(tree.NodeInfo(node.Name).Start().Offset) + ": "
		}
	}
	return ""
}

func extensionsIn(file protoreflect.FileDescriptor) []protoreflect.ExtensionDescriptor {
	var extensions []protoreflect.ExtensionDescriptor
	_ = walk.Descriptors(file, func(d protoreflect.Descriptor) error {
		if f, ok := d.(protoreflect.FieldDescriptor); ok && f.IsExtension() {
			extensions = append(extensions, f)
		}
		return nil
	})
	return extensions
}

// withPublicImports returns the given files and those that they import publicly, directly or not.
func withPublicImports(files []protoreflect.FileDescriptor) map[string]protoreflect.FileDescriptor {
	found := map[string]protoreflect.FileDescriptor{}
	for queue := slices.Clone(files); len(queue) > 0; queue = queue[1:] {
		if found[queue[0].Path()] != nil {
			continue
		}
		found[queue[0].Path()] = queue[0]
		for _, imported := range elements(queue[0].Imports()) {
			if imported.IsPublic {
				queue = append(queue, imported.FileDescriptor)
			}
		}
	}
	return found
}
