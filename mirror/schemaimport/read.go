package schemaimport

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

const (
	// pageSize is the number of entries that one request for a list asks for.
	pageSize = 1000
	// maxEntries limits each list, and the versions of all subjects together.
	maxEntries = schemas.MaxVersions
)

// scope is a subject or a context of the source.
type scope struct {
	// from is its name in the source, and to is its name in the target.
	from, to schemas.Subject
	// config and mode are empty if the scope has none.
	config, mode string
	versions     []*version
}

// version is a version in the source, with the names that it gets in the target.
type version struct {
	scope   *scope
	as      client.SchemaVersion
	content client.Schema
	// conflict is the reason why the version is not imported.
	conflict string
	// dependencies holds the versions that it refers to. missing and mustDelete say what the target lacks.
	dependencies        []*version
	missing, mustDelete bool
}

// reader reads a whole registry.
type reader struct {
	source  *Source
	options Options
	// cache is nil unless the source is read repeatedly.
	cache           *cache
	versions, bytes atomic.Int64
}

// read returns the subjects in order, followed by the contexts.
func (r *reader) read(ctx context.Context) ([]*scope, error) {
	var contexts []string
	if err := r.source.getOptional(ctx, "/contexts", &contexts); err != nil {
		return nil, err
	}
	names, err := readList[string](ctx, r.source, "/subjects?deleted=true")
	if err != nil {
		return nil, err
	}
	for _, name := range contexts { // Registries differ in whether the plain list covers all contexts.
		if name == schemas.DefaultContext || name == schemas.GlobalContext {
			continue
		}
		more, err := readList[string](ctx, r.source, "/subjects?deleted=true&subjectPrefix="+url.QueryEscape(":"+name+":"))
		if err != nil {
			return nil, err
		}
		if names = slices.Compact(slices.Sorted(slices.Values(append(names, more...)))); len(names) > maxEntries {
			return nil, fmt.Errorf("the source has more than %d subjects", maxEntries)
		}
	}
	var all []*scope
	used := map[string]bool{schemas.DefaultContext: true}
	listed := make(map[schemas.Subject]bool) // A subject of the default context has two spellings.
	for _, name := range names {
		if from := schemas.ParseSubject(name, schemas.DefaultContext); from.Name != "" && !listed[from] {
			listed[from] = true
			all, used[from.Context] = append(all, &scope{from: from, to: r.rename(from)}), true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		from := schemas.Subject{Context: name}
		all = append(all, &scope{from: from, to: r.rename(from)})
	}
	if r.cache != nil {
		r.cache.prepare(ctx, r.source, all)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentReads)
	for _, s := range all {
		group.Go(func() error {
			if r.cache != nil && s.from.Name != "" {
				return r.readCached(ctx, s)
			}
			if err := r.readSettings(ctx, s); err != nil || s.from.Name == "" {
				return err
			}
			return r.readVersions(ctx, s)
		})
	}
	return all, group.Wait()
}

// rename returns the name that a subject or a context gets in the target.
func (r *reader) rename(s schemas.Subject) schemas.Subject {
	switch {
	case r.options.Context == "":
	case s.Context == schemas.DefaultContext:
		s.Context = r.options.Context
	default:
		s.Context = r.options.Context + s.Context
	}
	return s
}

// readList returns the sorted entries of all pages of a list. An old registry ignores the paging parameters, and a new
// one may return fewer entries than requested, so only a page without new entries ends the list.
func readList[T cmp.Ordered](ctx context.Context, s *Source, path string) ([]T, error) {
	seen := make(map[T]bool)
	for {
		var page []T
		before := len(seen)
		if err := s.get(ctx, fmt.Sprintf("%s&offset=%d&limit=%d", path, before, pageSize), &page); err != nil {
			return nil, err
		}
		for _, entry := range page {
			if seen[entry] = true; len(seen) > maxEntries {
				return nil, fmt.Errorf("the list %s of the source has more than %d entries", path, maxEntries)
			}
		}
		if len(seen) == before {
			return slices.Sorted(maps.Keys(seen)), nil
		}
	}
}

// readSettings reads a subject's own settings, or those that apply to a context. The latter include what the context
// inherits, because registries differ in where they inherit from.
func (r *reader) readSettings(ctx context.Context, s *scope) error {
	suffix := ""
	if name := s.from.String(); name != "" {
		suffix = "/" + url.PathEscape(name)
	}
	if s.from.Name == "" {
		suffix += "?defaultToGlobal=true"
	}
	var config registry.SubjectConfig
	if !r.options.SkipConfigs {
		if err := r.source.getOptional(ctx, "/config"+suffix, &config); err != nil {
			return err
		}
	}
	config.DropUnsupported()
	if config.Alias != nil && *config.Alias == "" {
		config.Alias = nil
	}
	if config.Alias != nil {
		config.Alias = new(r.relativeName(s, *config.Alias))
	}
	var mode struct {
		Mode string `json:"mode"`
	}
	if !r.options.SkipModes {
		if err := r.source.getOptional(ctx, "/mode"+suffix, &mode); err != nil {
			return err
		}
	}
	if s.config = compactJSON(config); mode.Mode != modeImport { // That mode describes the state of a migration.
		s.mode = mode.Mode
	}
	return nil
}

// relativeName converts the name by which a scope of the source refers to a subject. Like the registry, it omits the
// context unless it differs.
func (r *reader) relativeName(s *scope, name string) string {
	to := r.rename(schemas.ParseSubject(name, s.from.Context))
	if to.Context == s.to.Context && !strings.HasPrefix(to.Name, ":.") {
		return to.Name
	}
	return ":" + to.Context + ":" + to.Name
}

func (r *reader) readVersions(ctx context.Context, s *scope) error {
	path := "/subjects/" + url.PathEscape(s.from.String()) + "/versions"
	// In this order, a version that is registered between the two requests is not mistaken for a deleted one.
	all, err := readList[int32](ctx, r.source, path+"?deleted=true")
	if err != nil {
		return err
	}
	live, err := readList[int32](ctx, r.source, path+"?deleted=false")
	if err != nil && statusOf(err) != http.StatusNotFound {
		return err
	}
	if r.versions.Add(int64(len(all))) > maxEntries {
		return fmt.Errorf("the source has more than %d versions", maxEntries)
	}
	for _, number := range all {
		var res versionResponse
		if err := r.source.getOptional(ctx, fmt.Sprintf("%s/%d?deleted=true", path, number), &res); err != nil {
			return err
		}
		_, isLive := slices.BinarySearch(live, number)
		if err := r.add(s, r.newVersion(s, number, !isLive, &res)); err != nil {
			return err
		}
	}
	return nil
}

// add appends a version to a subject, unless the cache would exceed its limit.
func (r *reader) add(s *scope, v *version) error {
	size := len(v.content.Text) + len(v.content.Metadata) + len(v.content.RuleSet)
	for _, ref := range v.content.References {
		size += len(ref.Name) + len(ref.Subject)
	}
	if r.cache != nil && r.bytes.Add(int64(size)) > maxCachedBytes {
		return fmt.Errorf("the schemas of the source exceed the limit of %d bytes", maxCachedBytes)
	}
	s.versions = append(s.versions, v)
	return nil
}

type versionResponse struct {
	Subject    string                   `json:"subject"`
	ID         int32                    `json:"id"`
	GUID       string                   `json:"guid"`
	Type       string                   `json:"schemaType"`
	Schema     string                   `json:"schema"`
	References []client.SchemaReference `json:"references"`
	Metadata   registry.SchemaMetadata  `json:"metadata"`
	RuleSet    registry.RuleSet         `json:"ruleSet"`
}

func (r *reader) newVersion(s *scope, number int32, deleted bool, res *versionResponse) *version {
	// The registry stores these lists as sorted sets, and a later run compares with the stored form.
	for path, tags := range res.Metadata.Tags {
		res.Metadata.Tags[path] = slices.Compact(slices.Sorted(slices.Values(tags)))
	}
	res.Metadata.Sensitive = slices.Compact(slices.Sorted(slices.Values(res.Metadata.Sensitive)))
	res.RuleSet.DropUnsupported()
	for i := range res.References {
		res.References[i].Subject = r.relativeName(s, res.References[i].Subject)
	}
	v := &version{
		scope: s, as: client.SchemaVersion{Subject: s.to.String(), Version: number, ID: res.ID, GUID: res.GUID, Deleted: deleted},
		content: client.Schema{
			Type: cmp.Or(res.Type, string(schema.Avro)), Text: res.Schema, References: res.References,
			Metadata: compactJSON(res.Metadata), RuleSet: compactJSON(res.RuleSet),
		},
	}
	switch {
	case res.ID <= 0 || number <= 0:
		v.conflict = "the source lists this version, but does not return it"
	case res.Subject != "" && schemas.ParseSubject(res.Subject, s.from.Context).Name != s.from.Name:
		v.conflict = fmt.Sprintf("the source returns a version of subject %.255q instead, probably because of an alias", res.Subject)
	case len(res.Schema) > schema.MaxTextBytes:
		v.conflict, v.content.Text = fmt.Sprintf("the schema has %d bytes; the limit is %d", len(res.Schema), schema.MaxTextBytes), ""
	}
	return v
}

// compactJSON returns a value as the registry stores it, which is the empty string for an empty object.
func compactJSON(value any) string {
	data, _ := json.Marshal(value) // the value was decoded from JSON
	if string(data) == "{}" {
		return ""
	}
	return string(data)
}
