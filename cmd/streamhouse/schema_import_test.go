package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/schemaimport"
)

type sourceVersion struct {
	Subject    string                `json:"subject"`
	Version    int32                 `json:"version"`
	ID         int32                 `json:"id"`
	Schema     string                `json:"schema"`
	References []schemaReferenceJSON `json:"references,omitempty"`
	RuleSet    json.RawMessage       `json:"ruleSet,omitempty"`

	deleted bool
}

// oldRegistry is a registry without GUIDs, contexts and paging.
type oldRegistry struct {
	mu       sync.Mutex
	subjects map[string][]sourceVersion
	// settings maps a path to its response.
	settings map[string]string
}

// newOldRegistry returns a registry in which a subject sorts before the one that it refers to.
func newOldRegistry() *oldRegistry {
	o := &oldRegistry{settings: map[string]string{
		"/config": `{"compatibilityLevel":"FULL","unknown":1}`, "/config/orders": `{"compatibilityLevel":"NONE","compatibilityPolicy":"OTHER"}`,
		"/mode/orders": `{"mode":"READONLY"}`,
	}}
	o.add(sourceVersion{Subject: "invoices", Version: 1, ID: 21, Schema: invoice, References: []schemaReferenceJSON{{"Money", "shop/money", 3}}})
	o.add(sourceVersion{Subject: "orders", Version: 1, ID: 1, Schema: orderV1, deleted: true})
	o.add(sourceVersion{Subject: "orders", Version: 4, ID: 7, Schema: orderV2})
	o.add(sourceVersion{Subject: "shop/money", Version: 3, ID: 20, Schema: money})
	return o
}

func (o *oldRegistry) add(v sourceVersion) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.subjects == nil {
		o.subjects = make(map[string][]sourceVersion)
	}
	o.subjects[v.Subject] = append(o.subjects[v.Subject], v)
}

func (o *oldRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var list []any
	var result any
	rest, isSubject := strings.CutPrefix(r.URL.Path, "/subjects/")
	subject, number, _ := strings.Cut(rest, "/versions")
	switch {
	case r.URL.Path == "/subjects":
		for name := range o.subjects {
			list = append(list, name)
		}
		result = list
	case isSubject:
		for _, v := range o.subjects[subject] {
			switch {
			case v.deleted && r.URL.Query().Get("deleted") != "true":
			case number == "":
				list = append(list, v.Version)
				result = list
			case number == fmt.Sprint("/", v.Version):
				result = v
			}
		}
	case o.settings[r.URL.Path] != "":
		result = json.RawMessage(o.settings[r.URL.Path])
	}
	if result == nil {
		w.WriteHeader(http.StatusNotFound)
	}
	_ = json.NewEncoder(w).Encode(result) // the client reports a truncated response
}

func (o *oldRegistry) start(t *testing.T) string {
	t.Helper()
	return serveHTTP(t, o.ServeHTTP)
}

func serveHTTP(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func (s *registryShell) importFrom(code int, line string) (report schemaimport.Report) {
	s.t.Helper()
	r := s.run("", strings.Fields("schema import -o json "+line)...)
	require.Equal(s.t, code, r.code, r.stderr+r.stdout)
	require.NoError(s.t, json.Unmarshal([]byte(r.stdout), &report))
	return report
}

func TestSchemaImportRejectsAPolicyThatItWouldDrop(t *testing.T) {
	s, source := newRegistryShell(t), newOldRegistry()
	source.settings["/config/orders"] = `{"compatibilityLevel":"NONE","compatibilityPolicy":"LOGICAL"}`
	r := s.run("", "schema", "import", source.start(t))
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stdout+r.stderr, `unsupported compatibility policy "LOGICAL"`)
}

func TestSchemaImportAcceptsAnIDThatWasStoredWithoutEnableAt(t *testing.T) {
	s := newRegistryShell(t)
	source := func(rules string, subjects ...string) string {
		o := &oldRegistry{}
		for _, name := range subjects {
			o.add(sourceVersion{Subject: name, Version: 1, ID: 1, Schema: `"int"`, RuleSet: json.RawMessage(rules)})
		}
		return o.start(t)
	}
	s.importFrom(exitOK, source(`{"domainRules":[{"name":"r"}]}`, "a"))
	report := s.importFrom(exitOK, source(`{"enableAt":"CLIENT","domainRules":[{"name":"r"}]}`, "a", "b"))
	require.Equal(t, []int{1, 1}, []int{report.Present, report.Imported})
	require.Equal(t, 1, s.importFrom(exitOK, source(`{"enableAt":"HOME","domainRules":[{"name":"r"}]}`, "c")).Imported)
	require.Len(t, s.importFrom(exitFailed, source(`{"enableAt":"CLIENT","domainRules":[{"name":"other"}]}`, "a")).Conflicts, 1)
}

func TestSchemaImportOmitsNewerFieldsDuringAnUpgrade(t *testing.T) {
	s, source := newRegistryShellAt(t, fsm.FeatureLevelSafeguards-1), newOldRegistry()
	source.settings = map[string]string{"/config/orders": `{"compatibilityLevel":"FULL","validateRules":false}`}
	url := source.start(t)
	r := s.run("", "schema", "import", url)
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Contains(t, r.stderr, "again after the upgrade")
	require.NotContains(t, r.stdout, "validateRules")
	require.Regexp(t, `orders .* FULL `, s.schema("list"))

	for config, code := range map[string]int{`{"validateRules":false}`: exitOK, `{"compatibilityLevel":"NONE","compatibilityPolicy":"LOGICAL"}`: exitFailed} {
		other := newOldRegistry()
		other.settings = map[string]string{"/config/orders": config}
		s.importFrom(code, other.start(t))
		require.Regexp(t, `orders .* FULL `, s.schema("list"))
	}

	s.meta.FinishUpgrade(t)
	require.Contains(t, s.importFrom(exitOK, url).Settings[0].Value, "validateRules")
}

func TestSchemaImportCopiesAndCatchesUp(t *testing.T) {
	s, source := newRegistryShell(t), newOldRegistry()
	url := source.start(t)
	golden(t, "schema-import.txt", s.schema("import --dry-run "+url)+"\n")
	planned := s.importFrom(exitOK, "--dry-run "+url)
	require.Empty(t, s.schema("list --deleted -o value"))
	planned.Executed = true
	require.Equal(t, planned, s.importFrom(exitOK, url))

	require.Regexp(t, `orders +1 \(deleted\) +1 .*\norders +4 +7 `, s.schema("list orders --deleted"))
	require.Regexp(t, `invoices +AVRO +1 +1 +21 +FULL +READWRITE\norders +AVRO +1 +4 +7 +NONE +READONLY\n`, s.schema("list"))
	require.Regexp(t, `Money +shop/money +3`, s.schema("get --id 21"))
	require.Contains(t, s.schema("mode invoices"), "READWRITE (inherited)")
	unchanged := schemaimport.Report{Executed: true, Subjects: 3, Versions: 4, Present: 4, Settings: []schemaimport.Setting{}, Conflicts: []schemaimport.Conflict{}}
	require.Equal(t, unchanged, s.importFrom(exitOK, url))

	source.add(sourceVersion{Subject: "orders", Version: 5, ID: 30, Schema: `"int"`})
	source.mu.Lock()
	source.subjects["invoices"][0].deleted, source.subjects["shop/money"][0].deleted = true, true
	source.mu.Unlock()
	unchanged.Versions, unchanged.Imported, unchanged.Deleted = 5, 1, 2
	require.Equal(t, unchanged, s.importFrom(exitOK, url))
	require.Regexp(t, `MODE\norders +AVRO +2 +5 +30 +NONE +READONLY$`, s.schema("list"))
	require.Equal(t, "31", s.register("new", `"long"`))
}

func TestSchemaImportReportsConflicts(t *testing.T) {
	s, source := newRegistryShell(t), &oldRegistry{}
	s.register("money", orderV1)
	s.register("same", `"int"`)
	source.add(sourceVersion{Subject: "money", Version: 1, ID: 1, Schema: money})
	source.add(sourceVersion{Subject: "invoices", Version: 1, ID: 3, Schema: invoice, References: []schemaReferenceJSON{{"Money", "money", 1}}})
	source.add(sourceVersion{Subject: "same", Version: 1, ID: 2, Schema: `{"type": "int"}`})
	source.add(sourceVersion{Subject: "valid", Version: 1, ID: 4, Schema: `"long"`})
	url := source.start(t)
	report := s.importFrom(exitFailed, url)
	require.Equal(t, []schemaimport.Conflict{
		{Subject: "money", Version: 1, Reason: "ID 1 belongs to a different schema in this cluster"},
		{Subject: "invoices", Version: 1, Reason: `it refers to version 1 of subject "money", which has a conflict`},
	}, report.Conflicts)
	require.Equal(t, "money\nsame", s.schema("list -o value"))

	require.Equal(t, 4, s.importFrom(exitOK, "--context old "+url).Imported)
	require.JSONEq(t, money, s.schema("get :.old: --id 1 -o value"))

	source.add(sourceVersion{Subject: "broken", Version: 1, ID: 5, Schema: `{"type":`})
	source.add(sourceVersion{Subject: "loop", Version: 1, ID: 6, Schema: invoice, References: []schemaReferenceJSON{{"Money", "loop", 1}}})
	report = s.importFrom(exitFailed, "--skip-conflicts "+url)
	require.Len(t, report.Conflicts, 4)
	require.Contains(t, report.Conflicts[3].Reason, "invalid schema")
	require.Equal(t, 1, report.Imported)
	require.JSONEq(t, `"long"`, s.schema("get --id 4 -o value"))
}

func TestSchemaImportRestoresTheModeAndResumes(t *testing.T) {
	for name, code := range map[string]int{"failure": exitFailed, "interrupt": exitInterrupted} {
		t.Run(name, func(t *testing.T) {
			s, url := newRegistryShell(t), newOldRegistry().start(t)
			s.schema("mode invoices --set readonly")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var imports atomic.Int32
			s.before.Store(new(func(method string) error {
				if method != "RegisterSchema" || imports.Add(1) != 2 {
					return nil
				}
				if code == exitInterrupted {
					cancel()
				}
				return status.Error(codes.Internal, "injected")
			}))
			r := runWith(ctx, append([]string{"schema", "import", url}, s.flags...)...)
			require.Equal(t, code, r.code, r.stderr)
			require.Contains(t, r.stderr, "run the same command again")
			require.Equal(t, "READONLY", s.schema("mode invoices -o value"))
			require.Equal(t, "READWRITE", s.schema("mode shop/money -o value"))
			report := s.importFrom(exitOK, url)
			require.Equal(t, []int{1, 3}, []int{report.Present, report.Imported})
		})
	}
}

func TestRegistrationDuringSchemaImportTakesNoIDOfTheSource(t *testing.T) {
	s, source := newRegistryShell(t), newOldRegistry()
	source.add(sourceVersion{Subject: "zones", Version: 1, ID: 2, Schema: `"bytes"`})
	source.add(sourceVersion{Subject: "zones", Version: 2, ID: 22, Schema: `"string"`})
	url := source.start(t)
	var imports atomic.Int32
	s.before.Store(new(func(method string) error {
		if method == "RegisterSchema" && imports.Add(1) == 3 {
			return status.Error(codes.Internal, "injected")
		}
		return nil
	}))
	require.Equal(t, exitFailed, s.run("", "schema", "import", url).code)
	require.Equal(t, "2", s.register("zones", `"bytes"`), "the first subject is complete")
	require.Equal(t, "23", s.register("clicks", `"long"`))
	require.Equal(t, 4, s.importFrom(exitOK, url).Imported)
}

func TestSchemaImportProtectsCredentials(t *testing.T) {
	s, source := newRegistryShell(t), newOldRegistry()
	write := func(data []byte) string {
		file := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(file, data, 0o600))
		return file
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := r.Header.Get("Authorization")
		if user, password, _ := r.BasicAuth(); user+":"+password == "key:s3cret" || header == "Bearer s3cret" {
			source.ServeHTTP(w, r)
		} else {
			http.Error(w, fmt.Sprintf(`{"message":"rejected %s %s"}`, header, password), http.StatusUnauthorized)
		}
	}))
	t.Cleanup(server.Close)
	secret := write([]byte("s3cret\r\n"))
	trusted := server.URL + " --source-tls-ca " + write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	require.Equal(t, 4, s.importFrom(exitOK, trusted+" --source-user key --source-password-file "+secret).Imported)
	require.Equal(t, 4, s.importFrom(exitOK, trusted+" --source-token-file "+secret).Present)

	var redirected atomic.Bool
	elsewhere := serveHTTP(t, func(http.ResponseWriter, *http.Request) { redirected.Store(true) })
	redirect := serveHTTP(t, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, elsewhere, http.StatusFound) })
	for line, want := range map[string]string{
		trusted + " --source-user other --source-password-file " + secret: "rejected Basic [redacted] [redacted]",
		server.URL + " --source-token-file " + secret:                     "--source-tls-ca",
		redirect + " --source-token-file " + secret:                       "redirects are not followed",
		strings.Replace(redirect, "//", "//key:s3cret@", 1):               "must not contain credentials",
	} {
		r := s.run("", strings.Fields("schema import "+line)...)
		require.NotEqual(t, exitOK, r.code)
		require.Contains(t, r.stderr, want)
		require.NotContains(t, r.stderr, "s3cret")
	}
	require.False(t, redirected.Load())
}

func TestSchemaImportLimitsABadSource(t *testing.T) {
	s := newRegistryShell(t)
	s.fails(exitFailed, "import "+serveHTTP(t, func(w http.ResponseWriter, _ *http.Request) {
		for chunk := make([]byte, 1<<20); ; {
			if _, err := w.Write(chunk); err != nil {
				return
			}
		}
	}), "the response exceeds the limit")
	s.fails(exitFailed, "import "+serveHTTP(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, "<html>") }), "not that of a schema registry")
	source, throttled := newOldRegistry(), atomic.Bool{}
	require.Equal(t, 4, s.importFrom(exitOK, serveHTTP(t, func(w http.ResponseWriter, r *http.Request) {
		if throttled.Swap(true) {
			source.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})).Imported)
}
