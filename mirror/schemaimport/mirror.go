package schemaimport

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	mirrorRequestTimeout = 15 * time.Second
	noticeKind           = "schema"
	maxNotices           = 100
)

// Mirror copies the registry of a mirror's source into this node's registry. It does not copy modes, because a source
// is often read-only for the migration. It is safe for concurrent use, and its calls take turns.
type Mirror struct {
	dialer   source.Dialer
	registry *registry.Registry
	mirror   *fsm.Mirror

	turn  chan struct{}
	cache cache
	// copied is the last known number of versions, which is still reported while the source fails.
	copied int
}

// Result describes an import. It is valid even if the import has failed.
type Result struct {
	// Versions counts the source's versions that this cluster has, or would have after a dry run.
	Versions int
	// Notices lists what cannot be copied, what is held back, and what only this cluster has.
	Notices source.Notices
}

// NewMirror returns the import of a mirror that has a registry. It holds no connections between its calls.
func NewMirror(d source.Dialer, r *registry.Registry, m *fsm.Mirror) *Mirror {
	return &Mirror{dialer: d, registry: r, mirror: m, turn: make(chan struct{}, 1)}
}

// round selects what an import does.
type round int

const (
	dryRound round = iota
	regularRound
	finalRound
	// acceptingRound is a final round that holds back no removals.
	acceptingRound
)

// Plan returns what Sync would copy. The mirror does not need to exist, and a conflict is only a notice.
func (m *Mirror) Plan(ctx context.Context) (Result, error) { return m.run(ctx, dryRound) }

// Sync copies what is missing. If the comparison finds a conflict, it changes nothing and fails. A new version is found
// at once, but another change may be found only after refreshInterval.
func (m *Mirror) Sync(ctx context.Context) (Result, error) { return m.run(ctx, regularRound) }

// Final is like Sync, but finds every change that was made before the call.
func (m *Mirror) Final(ctx context.Context) (Result, error) { return m.run(ctx, finalRound) }

// AcceptRemovals is like Final, but also follows a source that has lost most of its contents.
func (m *Mirror) AcceptRemovals(ctx context.Context) (Result, error) {
	return m.run(ctx, acceptingRound)
}

func (m *Mirror) run(ctx context.Context, kind round) (Result, error) {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	if kind >= finalRound {
		m.cache.expire()
	}
	report, notices, err := m.importOnce(ctx, kind)
	if report == nil {
		return Result{Versions: m.copied}, err
	}
	if m.copied = report.Present; report.Executed {
		m.copied += report.Imported
	}
	result, conflicts := Result{Versions: m.copied}, len(report.Conflicts)
	for _, c := range report.Conflicts {
		if c.Version != 0 {
			c.Reason = fmt.Sprintf("version %d stops the import: %s", c.Version, c.Reason)
		}
		result.Notices.Missingf(noticeKind, c.Subject, "%s", c.Reason)
	}
	result.Notices = append(result.Notices, notices...)
	result.Notices = result.Notices.Limited(maxNotices)
	switch {
	case kind == dryRound && conflicts == 0:
		result.Versions += report.Imported
	case kind != dryRound && conflicts > 0 && err == nil:
		err = reason.New(reason.SchemaChangeNotPermitted, "conflict 1 of %d is in %.300s: %s",
			conflicts, describe(report.Conflicts[0].Subject), result.Notices[0].GetMessage())
	}
	return result, err
}

func (m *Mirror) importOnce(ctx context.Context, kind round) (report *Report, notices source.Notices, err error) {
	options := Options{DryRun: kind == dryRound, SkipModes: true, Logf: func(string, ...any) {}}
	access, err := m.dialer.Registry(m.mirror.Spec)
	if err != nil {
		return nil, nil, err
	}
	from := NewSource(SourceConfig{Registry: access, Timeout: mirrorRequestTimeout, Advice: Advice{
		Timeout:     "check the registry's address and the firewalls",
		Certificate: "name the registry's CA with registry-tls-ca in the mirror's secret",
		Credentials: "check registry-user and registry-password, or registry-token, in the mirror's secret",
	}})
	defer from.Close()
	r := &reader{source: from, options: options, cache: &m.cache}
	scopes, err := r.read(ctx)
	if err != nil {
		return nil, nil, source.Errorf("%w", err)
	}
	aliases, aliasErr := r.readAliases(ctx, scopes)
	if scopes = append(scopes, aliases...); aliasErr != nil { // Consumers need the schemas, so the import continues.
		notices.Degradedf(noticeKind, "", "failed to copy the aliases: %v", aliasErr)
	}
	target := &local{registry: m.registry, writer: m.registry.MirrorWriter(m.mirror.ID)}
	if target.state, err = target.writer.State(ctx); err != nil {
		return nil, nil, err
	}
	im := &importer{target: target, options: options}
	if m.mirror.Spec.GetKeep() && kind != acceptingRound {
		im.revise = func() {
			if deletes, resets := im.holdBack(target.state); deletes+resets > 0 {
				notices.Addf(noticeKind, "", "the source has lost most of its schemas or configs, so --keep holds back the deletion of %d versions and the reset "+
					"of %d configs; to make these changes, run: streamhouse mirror alter %s --accept-removals", deletes, resets, m.mirror.Name)
			}
		}
	}
	report, err = im.run(ctx, scopes)
	return report, slices.Concat(notices, findEncryption(scopes), findLeftovers(target.state, scopes)), err
}

// findEncryption describes the scopes with a rule such as ENCRYPT or ENCRYPT_PAYLOAD. The rule is copied, but clients fetch its
// keys from the registry's /dek-registry, which this cluster does not serve.
func findEncryption(scopes []*scope) (notices source.Notices) {
	encrypts := func(rules string) bool { return strings.Contains(rules, `"type":"ENCRYPT`) }
	for _, s := range scopes {
		if encrypts(s.config) || slices.ContainsFunc(s.versions, func(v *version) bool { return encrypts(v.content.RuleSet) }) {
			notices.Missingf(noticeKind, s.to.String(), "an encryption rule needs keys from the source's /dek-registry, which are not copied; "+
				"its clients must keep using the source's registry")
		}
	}
	return notices
}

// findLeftovers describes the live versions and the aliases that the source lacks, usually after a permanent delete there. A mirror
// does not delete them, because a source that has lost its schemas looks the same.
func findLeftovers(ours *schemas.State, scopes []*scope) (notices source.Notices) {
	theirs := make(map[schemas.Subject]*scope, len(scopes))
	for _, s := range scopes {
		theirs[s.to] = s
	}
	for subject := range ours.Subjects(schemas.Subject{}) {
		for v := range ours.NewestFirst(subject, false) {
			if theirs[subject].find(v.Number) == nil {
				notices.Addf(noticeKind, subject.String(), "version %d does not exist at the source; to delete it here, pause the mirror first", v.Number)
			}
		}
	}
	for subject := range ours.SubjectsWithConfig() {
		var config registry.SubjectConfig
		if theirs[subject] == nil && decode(ours.Settings(subject).Config, &config) == nil && config.Alias != nil {
			notices.Addf(noticeKind, subject.String(), "the source does not list this alias, which remains here; remove it after the promotion")
		}
	}
	return notices
}
