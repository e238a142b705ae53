package schemaimport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// inDependencyOrder returns all versions, each after those that it refers to. The highest ID of each context comes as
// early as possible, because the target then assigns none of the lower ones. Otherwise the versions of a subject stay
// together.
func inDependencyOrder(scopes []*scope) (ordered []*version) {
	bySubject := make(map[schemas.Subject]*scope, len(scopes))
	for _, s := range scopes {
		bySubject[s.to] = s
	}
	finished := make(map[*version]bool) // false while a version's references are being visited
	var visit func(*version)
	visit = func(v *version) {
		if _, seen := finished[v]; seen {
			return
		}
		finished[v] = false
		for _, ref := range v.content.References {
			d := bySubject[schemas.ParseSubject(ref.Subject, v.scope.to.Context)].find(ref.Version)
			if d == nil {
				v.conflict = fmt.Sprintf("it refers to version %d of subject %.255q, which the source does not list", ref.Version, ref.Subject)
				continue
			}
			if visit(d); !finished[d] {
				v.conflict = "its references form a cycle"
			}
			v.dependencies = append(v.dependencies, d)
		}
		finished[v], ordered = true, append(ordered, v)
	}
	highest := highestIDs(scopes)
	for _, context := range slices.Sorted(maps.Keys(highest)) {
		visit(highest[context])
		for _, v := range highest[context].scope.versions { // A producer could register a missing version as the latest.
			visit(v)
		}
	}
	for _, s := range scopes {
		for _, v := range s.versions {
			visit(v)
		}
	}
	return ordered
}

// highestIDs returns the version with the highest ID in each context of the target.
func highestIDs(scopes []*scope) map[string]*version {
	highest := make(map[string]*version)
	for _, s := range scopes {
		for _, v := range s.versions {
			if h := highest[s.to.Context]; h == nil || v.as.ID > h.as.ID {
				highest[s.to.Context] = v
			}
		}
	}
	return highest
}

// find returns a version by its number, or nil. s may be nil.
func (s *scope) find(number int32) *version {
	if s == nil || len(s.versions) == 0 {
		return nil
	}
	if number == registry.Latest {
		return s.versions[len(s.versions)-1]
	}
	i, ok := slices.BinarySearchFunc(s.versions, number, func(v *version, number int32) int { return int(v.as.Version) - int(number) })
	if !ok {
		return nil
	}
	return s.versions[i]
}

// inheritConflict marks a missing version as a conflict if it refers to one. Its reference would otherwise fail, or
// resolve to a different schema.
func (v *version) inheritConflict() {
	for _, d := range v.dependencies {
		if d.conflict != "" && v.conflict == "" && v.missing {
			v.conflict = fmt.Sprintf("it refers to version %d of subject %q, which has a conflict", d.as.Version, d.as.Subject)
		}
	}
}

// compare finds out what the target lacks of a scope, and adds the settings that differ to the plan.
func (im *importer) compare(ctx context.Context, s *scope) error {
	if err := s.to.Validate(); err != nil {
		im.rejectScope(s, err.Error())
		return nil // The report lists the error as a conflict.
	}
	settings, err := im.target.SchemaSettings(ctx, s.to.String())
	if err != nil {
		return err
	}
	if s.to.Name != "" {
		var own registry.SubjectConfig
		if !im.forMirror() && json.Unmarshal([]byte(settings.OwnConfig), &own) == nil && own.Alias != nil {
			im.rejectScope(s, fmt.Sprintf("the subject is an alias for %q in this cluster", *own.Alias))
			return nil
		}
		if err := im.compareVersions(ctx, s); err != nil {
			return err
		}
	}
	config, mode := settings.OwnConfig, settings.OwnMode
	if s.to.Name == "" {
		config, mode = settings.Config, settings.Mode
	}
	if !includes(config, s.config) || im.forMirror() && !includes(s.config, config) { // A mirror also removes fields.
		im.configs = append(im.configs, Setting{s.to.String(), settingConfig, s.config})
	}
	switch {
	case mode == modeImport: // An operator keeps applications out until the migration ends, or an earlier run was killed.
		im.options.Logf("%s stays in mode IMPORT, in which applications cannot register schemas; change it with streamhouse schema mode", describe(s.to.String()))
	case s.mode != "" && s.mode != mode:
		im.modes = append(im.modes, Setting{s.to.String(), settingMode, s.mode})
	}
	return nil
}

func (im *importer) rejectScope(s *scope, reason string) {
	for _, v := range s.versions {
		v.conflict = reason
	}
}

// includes reports whether the config have has every field of want with the same value.
func includes(have, want string) bool {
	var haveFields, wantFields map[string]json.RawMessage
	_, _ = json.Unmarshal([]byte(have), &haveFields), json.Unmarshal([]byte(want), &wantFields) // the empty string has no fields
	for name, value := range wantFields {
		if string(haveFields[name]) != string(value) {
			return false
		}
	}
	return true
}

func (im *importer) compareVersions(ctx context.Context, s *scope) error {
	list, err := im.target.ListSchemaVersions(ctx, s.to.String(), true)
	if err != nil && !errors.Is(err, client.ErrSchemaNotFound) {
		return err
	}
	existing := make(map[int32]client.SchemaVersion, len(list))
	for _, v := range list {
		existing[v.Version] = v
	}
	for _, v := range s.versions {
		have, exists := existing[v.as.Version]
		switch {
		case v.conflict != "":
		case exists && have.ID != v.as.ID:
			v.conflict = fmt.Sprintf("the version has ID %d in the source, but ID %d in this cluster", v.as.ID, have.ID)
		case have.Deleted && !v.as.Deleted:
			v.conflict = "the version is soft-deleted in this cluster, but not in the source"
		default:
			v.missing, v.mustDelete = !exists, v.as.Deleted && !have.Deleted
			if err := im.compareID(ctx, v); err != nil {
				return err
			}
		}
	}
	return nil
}

// compareID marks a version as a conflict if the target uses its ID for another schema.
func (im *importer) compareID(ctx context.Context, v *version) error {
	have, err := im.target.GetSchema(ctx, client.SchemaQuery{Subject: schemas.Subject{Context: v.scope.to.Context}.String(), ID: v.as.ID, Dependencies: true})
	if errors.Is(err, client.ErrSchemaNotFound) {
		return nil
	}
	if err == nil && !sameSchema(have, v) {
		v.conflict = fmt.Sprintf("ID %d belongs to a different schema in this cluster", v.as.ID)
	}
	return err
}

func sameSchema(have client.RegisteredSchema, v *version) bool {
	a, b := have.Schema, v.content
	sorted := func(refs []client.SchemaReference) []client.SchemaReference {
		return slices.SortedFunc(slices.Values(refs), func(x, y client.SchemaReference) int { return strings.Compare(x.Name, y.Name) })
	}
	sameReference := func(x, y client.SchemaReference) bool {
		return x.Name == y.Name && x.Subject == y.Subject && (x.Version == y.Version || y.Version == registry.Latest)
	}
	sameRules := a.RuleSet == b.RuleSet || registry.LacksOnlyEnableAt(a.RuleSet, b.RuleSet)
	if a.Type != b.Type || a.Metadata != b.Metadata || !sameRules || !slices.EqualFunc(sorted(a.References), sorted(b.References), sameReference) {
		return false
	}
	if a.Text == b.Text {
		return true
	}
	// The texts may differ only in notation, if an application has registered the schema in both registries.
	input := schema.Source{Text: a.Text, Lenient: true}
	for _, d := range have.Dependencies {
		input.Dependencies = append(input.Dependencies, schema.Dependency(d))
	}
	x, errX := languages.Parse(schema.Type(a.Type), input)
	input.Text = strings.TrimPrefix(b.Text, "\ufeff")
	y, errY := languages.Parse(schema.Type(a.Type), input)
	return errX == nil && errY == nil && x.Canonical() == y.Canonical()
}
