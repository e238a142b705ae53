package httpapi

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
)

const (
	paymentV1           = `{"type":"record","name":"Payment","fields":[{"name":"id","type":"long"}]}`
	paymentV2           = `{"type":"record","name":"Payment","fields":[{"name":"id","type":"long"},{"name":"note","type":"string","default":""}]}`
	paymentIncompatible = `{"type":"record","name":"Payment","fields":[{"name":"id","type":"long"},{"name":"payer","type":"string"}]}`
)

// newSubjectsFixture returns a fixture with a registry and the topic t. wrap may replace the registry's metadata.
func newSubjectsFixture(t *testing.T, wrap ...func(registry.Metadata) registry.Metadata) *fixture {
	t.Helper()
	f := newRecordsFixture(t, func(cfg *backendConfig) {
		meta := cfg.Metadata.(registry.Metadata)
		for _, w := range wrap {
			meta = w(meta)
		}
		cfg.Registry = registry.New(registry.Config{Metadata: meta, Auth: cfg.Auth})
	})
	f.Meta.FinishUpgrade(t)
	return f
}

func ofSubject(path, subject string) string { return path + "?subject=" + url.QueryEscape(subject) }

func (f *fixture) marshal(v any) string {
	f.t.Helper()
	text, err := json.Marshal(v)
	require.NoError(f.t, err)
	return string(text)
}

func (f *fixture) addVersion(subject string, s NewSchema) VersionHeader {
	f.t.Helper()
	return call[Registration](f, http.MethodPost, ofSubject("/subjects/versions", subject), f.marshal(s)).VersionHeader
}

// subjectNames follows the cursors of a list with one subject on each page.
func (f *fixture) subjectNames(query string) (names []string) {
	f.t.Helper()
	for cursor := ""; ; {
		list := call[SubjectList](f, http.MethodGet, "/subjects?limit=1&cursor="+cursor+query, "")
		for _, s := range list.Subjects {
			names = append(names, s.Subject)
		}
		if cursor = list.NextCursor; cursor == "" {
			require.Len(f.t, names, list.Total)
			return names
		}
	}
}

func TestSubjectIsCheckedRegisteredAndDeleted(t *testing.T) {
	f := newSubjectsFixture(t)
	const name = "../a/b:c ü?&#%2F"
	describe, versions, check := ofSubject("/subjects/describe", name), ofSubject("/subjects/versions", name), ofSubject("/subjects/check", name)
	f.do(http.MethodGet, describe, "").requireError(http.StatusNotFound, "SCHEMA_NOT_FOUND")
	first, second := f.addVersion(name, NewSchema{Schema: paymentV1}), f.addVersion(name, NewSchema{Schema: paymentV2})
	require.Equal(t, VersionHeader{Version: 2, SchemaID: 2, Type: "AVRO"}, second)
	require.Equal(t, first, f.addVersion(name, NewSchema{Schema: paymentV1}))
	require.JSONEq(t, paymentV2, call[VersionDetails](f, http.MethodGet, versions, "").Schema)

	breaking := f.marshal(NewSchema{Schema: paymentIncompatible})
	verdict := call[SchemaVerdict](f, http.MethodPost, check, breaking)
	require.False(t, verdict.Compatible)
	require.Len(t, verdict.Problems, 1)
	require.Contains(t, verdict.Problems[0], "payer")
	f.do(http.MethodPost, versions, breaking).requireError(http.StatusConflict, "INCOMPATIBLE_SCHEMA")
	f.do(http.MethodPost, check, `{"schema":"{"}`).requireError(http.StatusBadRequest, "INVALID_SCHEMA")
	f.do(http.MethodPatch, ofSubject("/subjects", ":.:"), `{"compatibility":"NONE"}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	call[noContent](f, http.MethodPatch, ofSubject("/subjects", name), `{"compatibility":"NONE"}`)
	require.JSONEq(t, `{"compatible":true,"problems":[]}`, f.do(http.MethodPost, check, breaking).body)

	f.do(http.MethodDelete, ofSubject("/subjects", name)+"&version=0", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	call[noContent](f, http.MethodDelete, ofSubject("/subjects", name)+"&version=2", "")
	second.Deleted = true
	details := call[SubjectDetails](f, http.MethodGet, describe+"&limit=1", "")
	require.Equal(t, SubjectSummary{Subject: name, Latest: first, VersionCount: 1, Compatibility: "NONE", Mode: "READWRITE"}, details.SubjectSummary)
	require.Equal(t, []VersionHeader{second}, details.Versions)
	require.Equal(t, []VersionHeader{first}, call[SubjectDetails](f, http.MethodGet, describe+"&cursor="+details.NextCursor, "").Versions)
	require.JSONEq(t, paymentV1, call[VersionDetails](f, http.MethodGet, versions, "").Schema)
	require.JSONEq(t, paymentV2, call[VersionDetails](f, http.MethodGet, versions+"&version=2", "").Schema)

	call[noContent](f, http.MethodDelete, ofSubject("/subjects", name), "")
	require.Empty(t, f.subjectNames(""))
	require.Equal(t, []string{name}, f.subjectNames("&deleted=true"))
	require.True(t, call[SubjectDetails](f, http.MethodGet, describe, "").Deleted)
}

func TestSubjectListIsFilteredAndPaged(t *testing.T) {
	f := newSubjectsFixture(t)
	all := []string{"Other", "t-com.example.Payment", "t-eu-value", "t-key", "t-value", ":.mirror:t-value"}
	for _, name := range all {
		f.addVersion(name, NewSchema{Schema: paymentV1})
	}
	require.Equal(t, all, f.subjectNames(""))
	require.Equal(t, []string{"Other"}, f.subjectNames("&search=oTH"))
	require.Equal(t, []string{"t-com.example.Payment", "t-key", "t-value", ":.mirror:t-value"}, f.subjectNames("&topic=t"))

	f.enforce("alice", access.ACL{User: "alice", Operation: access.Write, Type: access.Topics, Name: "t-eu"})
	require.Equal(t, []string{"t-eu-value"}, f.subjectNames(""))
	require.Equal(t, []string{"write"}, call[SubjectDetails](f, http.MethodGet, ofSubject("/subjects/describe", "t-eu-value"), "").Actions)
	f.do(http.MethodGet, ofSubject("/subjects/describe", "t-value"), "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
	require.Equal(t, []string{"write"}, call[SubjectList](f, http.MethodGet, "/subjects", "").Actions)
	f.enforce("bob", access.ACL{User: "bob", Operation: access.Read, Type: access.Topics, Name: "t"})
	require.Empty(t, call[SubjectList](f, http.MethodGet, "/subjects", "").Actions)
}

func TestVersionNamesItsReferencesAndReferrers(t *testing.T) {
	f := newSubjectsFixture(t)
	f.addVersion(":.eu:payment", NewSchema{Schema: paymentV1})
	f.addVersion(":.eu:batch", NewSchema{Schema: `{"type":"array","items":"Payment"}`, References: []VersionReference{{"Payment", "payment", 1}}})
	require.Equal(t, []VersionReference{{"Payment", ":.eu:payment", 1}}, call[VersionDetails](f, http.MethodGet, ofSubject("/subjects/versions", ":.eu:batch"), "").References)
	require.Equal(t, []Referrer{{":.eu:batch", 1}}, call[VersionDetails](f, http.MethodGet, ofSubject("/subjects/versions", ":.eu:payment"), "").Referrers)
	f.do(http.MethodDelete, ofSubject("/subjects", ":.eu:payment"), "").requireError(http.StatusConflict, "SCHEMA_CHANGE_NOT_PERMITTED")
}

func TestOldSchemaIsReportedAsRegistered(t *testing.T) {
	f := newSubjectsFixture(t)
	versions, check := ofSubject("/subjects/versions", "s"), ofSubject("/subjects/check", "s")
	const narrow, wide = `{"schema":"\"int\""}`, `{"schema":"\"long\""}`
	for _, body := range []string{narrow, wide} {
		require.Zero(t, call[SchemaVerdict](f, http.MethodPost, check, body).RegisteredVersion)
		require.False(t, call[Registration](f, http.MethodPost, versions, body).Existed)
	}
	require.EqualValues(t, 1, call[SchemaVerdict](f, http.MethodPost, check, narrow).RegisteredVersion)
	require.True(t, call[Registration](f, http.MethodPost, versions, narrow).Existed)
}
