package registry_test

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
)

var (
	ordersValue = registry.Subject{Context: ".", Name: "orders-value"}
	rootContext = registry.Subject{Context: "."}
	errNoLeader = reason.Sentinel(reason.NoLeader, "no leader")
)

func newUpgradedMetadata(t *testing.T) *brokertest.Metadata {
	t.Helper()
	m := brokertest.NewMetadata(t)
	m.FinishUpgrade(t)
	return m
}

func newNode(m interface {
	registry.Metadata
	auth.Metadata
},
) *registry.Registry {
	return registry.New(registry.Config{Metadata: m, Auth: auth.New(auth.Config{Metadata: m})})
}

// orderWith returns an Avro record with int fields. A field whose name ends in "?" has a default.
func orderWith(fields ...string) registry.Input {
	var list []string
	for _, f := range fields {
		name, optional := strings.CutSuffix(f, "?")
		list = append(list, fmt.Sprintf(`{"name":%q,"type":"int"%s}`, name, map[bool]string{true: `,"default":0`}[optional]))
	}
	return registry.Input{Text: `{"type":"record","name":"Order","fields":[` + strings.Join(list, ",") + `]}`}
}

func mustRegister(t *testing.T, r *registry.Registry, subject registry.Subject, in registry.Input) registry.Version {
	t.Helper()
	v, err := r.Register(t.Context(), subject, in)
	require.NoError(t, err)
	return v
}

func requireErrorCode(t *testing.T, want registry.Code, err error) {
	t.Helper()
	got, _ := registry.CodeOf(err)
	require.Equal(t, want, got, "%v", err)
}

func TestLevelsSelectVersionsAndDirections(t *testing.T) {
	// The subject has the versions {a} and {b?}.
	for level, accepted := range map[registry.Level]string{
		registry.None:               "a c, a, b, b?,",
		registry.Backward:           "b, b?,",
		registry.BackwardTransitive: "b?,",
		registry.Forward:            "a c, a, b, b?,",
		registry.ForwardTransitive:  "a c, a,",
		registry.Full:               "b, b?,",
		registry.FullTransitive:     "",
	} {
		r := newNode(newUpgradedMetadata(t))
		mustRegister(t, r, ordersValue, orderWith("a"))
		mustRegister(t, r, ordersValue, orderWith("b?"))
		require.NoError(t, r.UpdateConfig(t.Context(), rootContext, registry.SubjectConfig{Compatibility: level}))
		var got []string
		for _, fields := range []string{"a c", "a", "b", "b?"} {
			problems, err := r.CheckCompatibility(t.Context(), ordersValue, registry.AllVersions, orderWith(strings.Fields(fields)...))
			require.NoError(t, err)
			if len(problems) == 0 {
				got = append(got, fields+",")
			}
		}
		require.Equal(t, accepted, strings.Join(got, " "), level)
	}
}

func TestRejectionNamesFieldRuleAndVersion(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	mustRegister(t, r, ordersValue, orderWith("a"))
	_, err := r.Register(t.Context(), ordersValue, orderWith("a", "quantity"))
	requireErrorCode(t, registry.CodeIncompatible, err)
	for _, part := range []string{"quantity", "READER_FIELD_MISSING_DEFAULT_VALUE", "version 1", "BACKWARD"} {
		require.ErrorContains(t, err, part)
	}
}

func TestSavedFormsOfOneSchemaShareOneVersion(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	first := mustRegister(t, r, ordersValue, orderWith("a"))
	require.Equal(t, first, mustRegister(t, r, ordersValue, registry.Input{Text: "\ufeff" + strings.ReplaceAll(orderWith("a").Text, ",", ",\r\n\t")}))
	_, err := r.Register(t.Context(), ordersValue, registry.Input{Text: "\"\x00i\x00n\x00t\x00\"\x00"})
	require.ErrorContains(t, err, "UTF-16")
}

func TestNormalization(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	input := func(text string, normalize bool) registry.Input {
		return registry.Input{Type: schema.JSON, Text: text, Normalize: normalize}
	}
	first := mustRegister(t, r, ordersValue, input(`{"type":"object","title":"o"}`, false))
	require.Equal(t, first, mustRegister(t, r, ordersValue, input(`{"title":"o","type":"object"}`, true)))
	require.NotEqual(t, first.ID, mustRegister(t, r, ordersValue, input(`{"title":"o","type":"object"}`, false)).ID)
}

// interceptor lets a test change a command, or act before it is proposed.
type interceptor struct {
	*brokertest.Metadata

	before func(*metav1.Command)
}

func (i *interceptor) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	if before := i.before; before != nil {
		i.before = nil
		before(cmd)
	}
	return i.Metadata.Propose(ctx, cmd)
}

func TestRegistrationIsCheckedAgainAfterConflict(t *testing.T) {
	m := newUpgradedMetadata(t)
	other := newNode(m)
	r := newNode(&interceptor{m, func(*metav1.Command) { mustRegister(t, other, ordersValue, orderWith("a")) }})
	_, err := r.Register(t.Context(), ordersValue, orderWith("b"))
	requireErrorCode(t, registry.CodeIncompatible, err)
}

// A proposal is retried if its outcome is unknown, so the state machine may see it twice.
func TestRepeatedDeleteSucceeds(t *testing.T) {
	m := newUpgradedMetadata(t)
	i := &interceptor{Metadata: m}
	r := newNode(i)
	mustRegister(t, r, ordersValue, orderWith("a"))
	mustRegister(t, r, ordersValue, orderWith("a", "b?"))
	i.before = func(cmd *metav1.Command) { m.MustApply(t, cmd) }
	number, err := r.DeleteVersion(t.Context(), ordersValue, registry.Latest, false)
	require.NoError(t, err)
	require.Equal(t, int32(2), number)
	latest, err := r.Version(t.Context(), ordersValue, registry.Latest, false)
	require.NoError(t, err)
	require.Equal(t, int32(1), latest.Number)
}

func TestSchemaOfAnotherPrinterIsFound(t *testing.T) {
	r := newNode(&interceptor{newUpgradedMetadata(t), func(cmd *metav1.Command) {
		s := cmd.GetChangeSchemas().GetRegister().GetSchema()
		s.Printer, s.CanonicalHash, s.NormalizedHash = schema.PrinterVersion+1, make([]byte, 32), make([]byte, 32)
	}})
	first := mustRegister(t, r, ordersValue, orderWith("a"))
	require.Equal(t, first, mustRegister(t, r, ordersValue, orderWith("a")))
}

func TestLaggingNodeFindsNewSchema(t *testing.T) {
	m := newUpgradedMetadata(t)
	r := newNode(m)
	m.Lag = true
	v := mustRegister(t, r, ordersValue, orderWith("a"))
	require.Zero(t, m.View().Schemas().NumSchemas())
	_, err := r.SchemaByID(t.Context(), rootContext, v.ID)
	require.NoError(t, err)
}

func TestKnownSchemasAreServedWithoutLeader(t *testing.T) {
	m := newUpgradedMetadata(t)
	r := newNode(m)
	v := mustRegister(t, r, ordersValue, orderWith("a"))
	m.Down, m.Barriers = errNoLeader, 0
	_, err := r.SchemaByID(t.Context(), ordersValue, v.ID)
	require.NoError(t, err)
	_, err = r.SchemaByGUID(t.Context(), [16]byte(v.Schema.GetGuid()))
	require.NoError(t, err)
	require.Zero(t, m.Barriers)
	require.Equal(t, v, mustRegister(t, r, ordersValue, orderWith("a")), "a producer can start")
	_, err = r.Version(t.Context(), ordersValue, 1, false)
	require.NoError(t, err)

	_, err = r.SchemaByID(t.Context(), rootContext, v.ID+1)
	require.ErrorIs(t, err, errNoLeader, "only the leader can tell that an ID does not exist")
	_, err = r.Version(t.Context(), ordersValue, registry.Latest, false)
	require.ErrorIs(t, err, errNoLeader)
	_, err = r.Register(t.Context(), ordersValue, orderWith("a", "b?"))
	require.ErrorIs(t, err, errNoLeader)
}

func TestChangesWaitForUpgrade(t *testing.T) {
	m := brokertest.NewMetadata(t)
	m.SetFeatureLevel(t, fsm.FeatureLevelSchemas-1)
	_, err := newNode(m).Register(t.Context(), ordersValue, orderWith("a"))
	require.Equal(t, reason.FeatureLevelTooLow, reason.Of(err).Reason)
}

func TestNewerConfigFieldsWaitForUpgrade(t *testing.T) {
	m := brokertest.NewMetadata(t)
	m.SetFeatureLevel(t, fsm.FeatureLevelSafeguards-1)
	require.NoError(t, newNode(m).UpdateConfig(t.Context(), ordersValue, registry.SubjectConfig{Normalize: new(true)}))
	err := newNode(m).UpdateConfig(t.Context(), ordersValue, registry.SubjectConfig{CompatibilityPolicy: registry.Lenient})
	require.Equal(t, reason.FeatureLevelTooLow, reason.Of(err).Reason)
}

func TestImportedSchemaKeepsItsTextAndItsProducers(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	old := registry.Input{Text: `{"type": "record", "name": "Order", "fields": [{"name": "unit-price", "type": "int", "default": "none"}]}`}
	_, err := r.Register(t.Context(), ordersValue, old)
	requireErrorCode(t, registry.CodeInvalidSchema, err)
	_, err = r.SetMode(t.Context(), ordersValue, registry.Import, false)
	require.NoError(t, err)
	v, err := r.Import(t.Context(), ordersValue, old, registry.Imported{ID: 77, Version: 3, GUID: [16]byte{1}})
	require.NoError(t, err)
	_, err = r.DeleteMode(t.Context(), ordersValue)
	require.NoError(t, err)

	text, err := registry.Text(v.Schema)
	require.NoError(t, err)
	require.Equal(t, old.Text, text)
	again := mustRegister(t, r, ordersValue, old)
	require.Equal(t, []any{int32(77), int32(3), byte(1)}, []any{again.ID, again.Number, again.Schema.GetGuid()[0]})
}

// Each schema refers twice to the one before it, so a walk that does not remember names would take 2^40 steps.
func TestSharedReferencesAreVisitedOnce(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	var refs []registry.Reference
	var last registry.Version
	for i := range 40 {
		name := fmt.Sprintf("p%d.proto", i)
		text := `syntax = "proto3";`
		for _, ref := range refs {
			text += fmt.Sprintf("import %q;", ref.Name)
		}
		last = mustRegister(t, r, registry.Subject{Context: ".", Name: name}, registry.Input{Type: schema.Protobuf, Text: text + fmt.Sprintf("message M%d {}", i), References: refs})
		refs = append(slices.Clone(refs[max(len(refs)-1, 0):]), registry.Reference{Name: name, Subject: name, Version: registry.Latest})
	}
	dependencies, err := r.Dependencies(last.Schema)
	require.NoError(t, err)
	require.Len(t, dependencies, 39)
	require.Equal(t, "p0.proto", dependencies[0].Name)
}

func TestConcurrentWritersLeaveNoGaps(t *testing.T) {
	m := newUpgradedMetadata(t)
	nodes := []*registry.Registry{newNode(m), newNode(m), newNode(m)}
	ids := make([]int32, 30)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			v, err := nodes[i%len(nodes)].Register(t.Context(), ordersValue, orderWith(fmt.Sprintf("f%d?", i/2)))
			assert.NoError(t, err)
			ids[i] = v.ID
		})
	}
	wg.Wait()
	for i := 0; i < len(ids); i += 2 {
		require.Equal(t, ids[i], ids[i+1])
	}
	latest, err := nodes[0].Version(t.Context(), ordersValue, registry.Latest, false)
	require.NoError(t, err)
	require.Equal(t, int32(len(ids)/2), latest.Number)
}

// The subject of a mirrored topic has the same name, and its IDs count from 1 too.
func TestLaggingNodeDoesNotSettleForAnotherContext(t *testing.T) {
	m := newUpgradedMetadata(t)
	r := newNode(m)
	mirrored := mustRegister(t, r, registry.Subject{Context: ".eu", Name: ordersValue.Name}, orderWith("a"))
	s, err := r.SchemaByID(t.Context(), ordersValue, 1)
	require.NoError(t, err)
	require.Same(t, mirrored.Schema, s)

	m.Lag = true
	mustRegister(t, r, ordersValue, orderWith("b"))
	m.Down = errNoLeader
	_, err = r.SchemaByID(t.Context(), ordersValue, 1)
	require.ErrorIs(t, err, errNoLeader)
	m.Down = nil
	s, err = r.SchemaByID(t.Context(), ordersValue, 1)
	require.NoError(t, err)
	require.Equal(t, ".", s.Context)
}

func TestAliasDoesNotRedirectReferences(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	other := registry.Subject{Context: ".", Name: "other"}
	referenced := mustRegister(t, r, ordersValue, orderWith("a"))
	mustRegister(t, r, other, registry.Input{Text: `["Order"]`, References: []registry.Reference{{Name: "Order", Subject: ordersValue.Name, Version: 1}}})
	require.NoError(t, r.UpdateConfig(t.Context(), ordersValue, registry.SubjectConfig{Alias: &other.Name}))
	v, err := r.Version(t.Context(), ordersValue, 1, false)
	require.NoError(t, err)
	require.Equal(t, referenced, v)
}

// asWriterOfAllTopicsExcept enforces ACLs, and returns the context of a user who may write to all other topics.
func asWriterOfAllTopicsExcept(t *testing.T, m *brokertest.Metadata, topic string) context.Context {
	t.Helper()
	m.MustApply(t, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: &metav1.ChangeAccess{Mode: "enforce", AddAcls: []*metav1.Acl{
		{User: "app", Host: "*", ResourceType: "topic", Name: "*", Operation: "write"},
		{User: "app", Host: "*", ResourceType: "topic", Name: topic, Operation: "write", Deny: true},
	}}}})
	certificate := &x509.Certificate{Subject: pkix.Name{CommonName: "app"}}
	return auth.WithCall(t.Context(), auth.NewCaller(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, true, certificate), "test")
}

func TestDeniedIDDoesNotRevealItsSubject(t *testing.T) {
	m := newUpgradedMetadata(t)
	r := newNode(m)
	v := mustRegister(t, r, registry.Subject{Context: ".", Name: "payroll-value"}, orderWith("a"))
	ctx := asWriterOfAllTopicsExcept(t, m, "payroll")
	_, byID := r.SchemaByID(ctx, rootContext, v.ID)
	_, byGUID := r.SchemaByGUID(ctx, [16]byte(v.Schema.GetGuid()))
	for _, err := range []error{byID, byGUID} {
		require.Equal(t, reason.PermissionDenied, reason.Of(err).Reason)
		require.NotContains(t, fmt.Sprint(err, reason.Of(err).Metadata), "payroll")
	}

	m.Lag = true
	_, err := r.Register(ctx, ordersValue, orderWith("a"))
	require.NoError(t, err)
	_, err = r.SchemaByID(ctx, rootContext, v.ID)
	require.NoError(t, err, "a lagging node finds the readable subject")
}

func TestTopicSelectsContextOfItsIDs(t *testing.T) {
	m := newUpgradedMetadata(t)
	m.CreateTopic(t, "orders", 1, map[string]string{fsm.ConfigSchemaContext: ".eu"})
	r := newNode(m)
	mustRegister(t, r, ordersValue, orderWith("a"))
	mirrored := mustRegister(t, r, registry.Subject{Context: ".eu", Name: "Order"}, orderWith("b"))
	s, err := r.SchemaByID(t.Context(), ordersValue, 1)
	require.NoError(t, err)
	require.Same(t, mirrored.Schema, s)
}
