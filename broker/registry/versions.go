package registry

import (
	"context"
	"iter"
	"slices"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// Filter selects by soft deletion. The zero value selects what is not deleted.
type Filter struct {
	// Deleted also selects what is deleted, and DeletedOnly selects nothing else.
	Deleted, DeletedOnly bool
}

func (f Filter) selects(deleted bool) bool {
	if deleted {
		return f.Deleted || f.DeletedOnly
	}
	return !f.DeletedOnly
}

// checkExists returns an error unless a subject has a version.
func checkExists(state *schemas.State, subject Subject, withDeleted bool) error {
	if live, all := state.CountVersions(subject); all == 0 || live == 0 && !withDeleted {
		return errSubjectNotFound(subject)
	}
	return nil
}

// findVersion returns a version by its number, or the Latest.
func findVersion(state *schemas.State, subject Subject, number int32, withDeleted bool) (Version, error) {
	if err := checkExists(state, subject, withDeleted); err != nil {
		return Version{}, err
	}
	v, ok := state.Version(subject, number)
	if number == Latest {
		v, ok = state.Latest(subject, withDeleted)
	}
	if !ok || v.Deleted && !withDeleted {
		return Version{}, errVersionNotFound(subject, number)
	}
	return versionOf(state, v), nil
}

// Version returns a version of a subject by its number, or the Latest.
func (r *Registry) Version(ctx context.Context, name Subject, number int32, withDeleted bool) (Version, error) {
	if number == Latest {
		state, subject, err := r.open(ctx, access.Read, name)
		if err != nil {
			return Version{}, err
		}
		return findVersion(state, subject, number, withDeleted)
	}
	if r.isReadableReference(ctx, name, number) {
		return findVersion(r.local(), name, number, withDeleted)
	}
	if err := r.authorize(ctx, access.Read, name); err != nil {
		return Version{}, err
	}
	return currentOrLocal(ctx, r, func(state *schemas.State) (Version, error) {
		for range state.Referrers(name, number) { // An alias must not change what a reference means to a deserializer.
			return findVersion(state, name, number, withDeleted)
		}
		subject, err := r.resolve(ctx, state, access.Read, name)
		if err != nil {
			return Version{}, err
		}
		return findVersion(state, subject, number, withDeleted)
	})
}

// isReadableReference reports whether the caller may not read a subject, but may read a schema that refers to this
// version of it. Deserializers fetch references by subject and version.
func (r *Registry) isReadableReference(ctx context.Context, subject Subject, number int32) bool {
	scope := r.auth.Scope(ctx)
	if canRead(scope, subject) || subject.Validate() != nil {
		return false
	}
	through, err := currentOrLocal(ctx, r, func(state *schemas.State) (Subject, error) {
		for referrer := range state.Referrers(subject, number) {
			if through, ok := readableThrough(scope, state, referrer); ok {
				return through, nil
			}
		}
		return Subject{}, errVersionNotFound(subject, number)
	})
	return err == nil && r.auth.Authorize(ctx, access.Read, resourceOf(through)) == nil
}

// Versions returns the versions of a subject in ascending order.
func (r *Registry) Versions(ctx context.Context, name Subject, f Filter) ([]Version, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return nil, err
	}
	return selectVersions(state, subject, f), checkExists(state, subject, f.selects(true))
}

func selectVersions(state *schemas.State, subject Subject, f Filter) []Version {
	var selected []Version
	for v := range state.NewestFirst(subject, true) {
		if f.selects(v.Deleted) {
			selected = append(selected, versionOf(state, v))
		}
	}
	slices.Reverse(selected)
	return selected
}

func versionNumbers(state *schemas.State, subject Subject, f Filter) []int32 {
	var numbers []int32
	for _, v := range selectVersions(state, subject, f) {
		numbers = append(numbers, v.Number)
	}
	return numbers
}

// LatestWithMetadata returns the highest version of a subject whose metadata has all the given properties.
func (r *Registry) LatestWithMetadata(ctx context.Context, name Subject, properties map[string]string, withDeleted bool) (Version, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return Version{}, err
	}
	if err := checkExists(state, subject, withDeleted); err != nil {
		return Version{}, err
	}
versions:
	for v := range state.NewestFirst(subject, withDeleted) {
		found := mergeMetadata(decodeJSON[SchemaMetadata](state.SchemaOf(v).GetMetadata())).Properties
		for key, want := range properties {
			if got, ok := found[key]; !ok || got != want {
				continue versions
			}
		}
		return versionOf(state, v), nil
	}
	return Version{}, CodeSchemaNotFound.Errorf("no version of subject %q has the given metadata", subject)
}

// ReferencedBy returns the versions whose schemas refer to a version. It omits those that are deleted, and those that the
// caller may not read.
func (r *Registry) ReferencedBy(ctx context.Context, name Subject, number int32) ([]Version, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return nil, err
	}
	v, err := findVersion(state, subject, number, number != Latest)
	if err != nil {
		return nil, err
	}
	var referrers []Version
	scope := r.auth.Scope(ctx)
	for s := range state.Referrers(subject, v.Number) {
		referrers = append(referrers, readableUses(scope, state, s, false)...)
	}
	return referrers, nil
}

func readableUses(scope auth.Scope, state *schemas.State, s *Schema, withDeleted bool) []Version {
	var uses []Version
	for v := range state.Uses(s) {
		if (withDeleted || !v.Deleted) && canRead(scope, v.Subject) {
			uses = append(uses, Version{v, s})
		}
	}
	return uses
}

// SubjectInfo summarizes a subject.
type SubjectInfo struct {
	Subject Subject
	// Deleted is set if all versions are soft-deleted.
	Deleted bool

	state *schemas.State
}

// Latest returns the highest version that is not deleted, or the highest version of a deleted subject.
func (i SubjectInfo) Latest() Version {
	v, _ := i.state.Latest(i.Subject, i.Deleted)
	return versionOf(i.state, v)
}

// Revision differs after a version has been added or deleted.
func (i SubjectInfo) Revision() string { return i.state.SubjectRevision(i.Subject) }

// Versions returns the versions in ascending order.
func (i SubjectInfo) Versions(f Filter) []Version { return selectVersions(i.state, i.Subject, f) }

// NumVersions returns the number of versions that are not deleted.
func (i SubjectInfo) NumVersions() int {
	live, _ := i.state.CountVersions(i.Subject)
	return live
}

// Compatibility returns the level that applies to the subject.
func (i SubjectInfo) Compatibility() Level { return effectiveConfig(i.state, i.Subject).Compatibility }

// Mode returns the mode that applies to the subject.
func (i SubjectInfo) Mode() Mode { return effectiveMode(i.state, i.Subject) }

// Subject returns the summary of a subject, even if it is soft-deleted.
func (r *Registry) Subject(ctx context.Context, name Subject) (SubjectInfo, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return SubjectInfo{}, err
	}
	return infoOf(state, subject), checkExists(state, subject, true)
}

func infoOf(state *schemas.State, subject Subject) SubjectInfo {
	live, _ := state.CountVersions(subject)
	return SubjectInfo{Subject: subject, Deleted: live == 0, state: state}
}

// Subjects iterates over the subjects that the caller may read, in order of context and name. It selects those whose
// names start with the name of prefix. An empty context in prefix matches all contexts.
func (r *Registry) Subjects(ctx context.Context, prefix Subject, f Filter) (iter.Seq[SubjectInfo], error) {
	if prefix.Context != "" {
		if err := validateScope(Subject{Context: prefix.Context}); err != nil {
			return nil, err
		}
	}
	state, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	scope := r.auth.Scope(ctx)
	return func(yield func(SubjectInfo) bool) {
		for subject := range state.Subjects(prefix) {
			if info := infoOf(state, subject); f.selects(info.Deleted) && canRead(scope, subject) && !yield(info) {
				return
			}
		}
	}, nil
}

// Contexts returns in order the default context, and the contexts that have a subject which the caller may read.
func (r *Registry) Contexts(ctx context.Context) ([]string, error) {
	subjects, err := r.Subjects(ctx, Subject{}, Filter{Deleted: true})
	if err != nil {
		return nil, err
	}
	contexts := []string{schemas.DefaultContext}
	for info := range subjects {
		if info.Subject.Context != contexts[len(contexts)-1] {
			contexts = append(contexts, info.Subject.Context)
		}
	}
	return contexts, nil
}
