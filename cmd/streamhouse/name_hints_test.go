package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// addPayroll creates the topic invoices, with the group payroll and the queue mailer.
func (s *shell) addPayroll() {
	s.t.Helper()
	s.okLines("topic create invoices", "group reset payroll --topic invoices --to end --execute", "queue create mailer --topic invoices")
}

func (s *shell) okLines(lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		s.ok("", strings.Fields(line)...)
	}
}

// requireHints runs each command line, and requires it to fail with the given line after its error, or with none for
// "".
func (s *shell) requireHints(lines map[string]string) {
	s.t.Helper()
	for line, want := range lines {
		r := s.run("", strings.Fields(line)...)
		require.Equal(s.t, exitFailed, r.code, "%s: %s", line, r.stderr)
		require.Empty(s.t, r.stdout, line)
		_, message, _ := strings.Cut(r.stderr, "streamhouse: ")
		_, hint, _ := strings.Cut(strings.TrimSpace(message), "\n")
		require.Equal(s.t, want, hint, "%s: %s", line, r.stderr)
	}
}

// requireNotes runs a command line, and requires it to succeed with the given notes.
func (s *shell) requireNotes(line string, want ...string) {
	s.t.Helper()
	r := s.run("", strings.Fields(line)...)
	require.Equal(s.t, exitOK, r.code, "%s: %s", line, r.stderr)
	require.NotContains(s.t, r.stdout, "note:", line)
	var notes []string
	for text := range strings.Lines(r.stderr) {
		if note, ok := strings.CutPrefix(text, "note: "); ok {
			notes = append(notes, strings.TrimSpace(note))
		}
	}
	require.Equal(s.t, strings.Join(want, "\n"), strings.Join(notes, "\n"), line)
}

func TestErrorsSuggestTopicsGroupsAndQueues(t *testing.T) {
	s := newShell(t)
	s.addPayroll()
	const topic, group, queue = "did you mean invoices?", "did you mean payroll?", "did you mean mailer?"
	s.requireHints(map[string]string{
		"topic describe invoces": topic, "topic describe INVOICES": topic, "topic delete invoces": topic,
		"topic alter invoces --partitions 2": topic, "topic trim invoces --before end": topic,
		"produce invoces": topic, "produce invoces --import": topic, "consume invoces": topic, "bench consume invoces": topic,
		"group reset payroll --topic invoces --to end": topic,
		"queue create q --topic invoces":               topic, "queue alter mailer --add-topic invoces": topic,
		"queue create q --topic invoices,invoces": `did you mean invoices instead of "invoces"?`,

		"group describe payrol": group, "group delete payrol": group, "group undo payrol": group,
		"group reset audit --from-group payrol": `did you mean payroll instead of "payrol"?`,

		"queue describe mailr": queue, "queue delete mailr": queue, "queue alter mailr --lock 1m": queue, "queue redrive mailr": queue,
		"queue reset mailr --to end": queue, "queue unsettled mailr": queue, "queue receive mailr": queue,
		"queue receive mailr -- true": queue,

		"topic describe payrol": "", "group describe invoces": "", "group describe mailer": "", "topic create invoices": "",
	})
}

func TestErrorsSuggestUsersSubjectsAndMirrors(t *testing.T) {
	s := newMirrorShell(t)
	s.okLines("user create billing", "topic create letters")
	s.register("orders-value", orderV1)
	const user, subject, mirror = "did you mean billing?", "did you mean orders-value?", "did you mean old?"
	s.requireHints(map[string]string{
		"user delete biling": user, "user alter biling --admin": user, "user password biling": user, "token create biling": user,
		"schema get order-value": subject, "schema list order-value": subject, "schema delete order-value": subject,
		"produce letters --value-subject order-value": subject, "schema get orders-value --version 2": "",
		"partition pin leters": "did you mean letters?", "partition move leters --to-shard 0": "did you mean letters?",
		"txn list --topic leters": "did you mean letters?",
		"mirror status olf":       mirror, "mirror pause olf": mirror, "mirror delete olf": mirror,
		"queue create q --topic orders --dead-letter-topic leters": `did you mean letters instead of "leters"?`,
	})
}

func TestErrorsPointToTheTrash(t *testing.T) {
	s := newShell(t, "orders", "orders-eu", "prices")
	s.okLines("topic delete orders")
	for _, line := range []string{"topic describe orders", "produce orders", "consume orders", "group reset g --topic orders --to end"} {
		r := s.run("", strings.Fields(line)...)
		require.Equal(t, exitFailed, r.code, line)
		require.Regexp(t, `\ntopic orders was deleted on .+; "streamhouse topic undelete orders --id \w{8}" restores it until .+\n$`, r.stderr, line)
	}
	s.requireHints(map[string]string{
		"topic undelete ordrs": "did you mean orders?", "topic delete ordrs --permanent --id 1234 --yes": "did you mean orders?",
		"topic undelete price": "", "topic describe price": "did you mean prices?",
	})
}

// requireTypo requires a command line to fail because of a misspelling, before it changes anything.
func (s *shell) requireTypo(line string, meant ...string) {
	s.t.Helper()
	r := s.run(orderV2, strings.Fields(line)...)
	require.Equal(s.t, exitFailed, r.code, "%s: %s", line, r.stderr)
	require.Empty(s.t, r.stdout, line)
	require.Equal(s.t, len(meant), strings.Count(r.stderr, "add --new\n"), "%s: %s", line, r.stderr)
	for _, name := range meant {
		require.Contains(s.t, r.stderr, "\ndid you mean "+name+"?\n", line)
	}
}

func TestMisspelledGroupsAreRejected(t *testing.T) {
	s := newShell(t, "invoices-eu")
	s.addPayroll()
	for _, line := range []string{
		"group reset payrol --topic invoices --to end", "group reset payrol --topic invoices --to end --execute -o json",
		"consume invoices --group payrol",
	} {
		s.requireTypo(line, "payroll")
	}
	require.Equal(t, "payroll\n", s.ok("", "group", "list", "-o", "value"))
	for _, step := range [][]string{
		{"group reset payroll --topic invoices-eu --to end"},
		{"group reset audit --topic invoices --to end", `group "audit" does not exist`},
		{"group reset payroll-v2 --topic invoices --to end", `group "payroll-v2" does not exist`},
		{"group reset payrolls --from-group payroll", `group "payrolls" does not exist`},
		{"group reset payrol --topic invoices --to end --execute --new"},
		{"group reset payrol --topic invoices --to end --execute"},
		{"consume invoices --group payroll"},
		{"queue alter mailer --remove-topic invoices-eu", `topic "invoices-eu" is not a topic of queue mailer`},
	} {
		s.requireNotes(step[0], step[1:]...)
	}
	s.requireHints(map[string]string{"queue alter mailer --remove-topic invoces": "did you mean invoices?"})
}

func TestProduceDoesNotCreateAMisspelledTopic(t *testing.T) {
	s := newShell(t, "invoices")
	s.requireTypo("produce invoces --create 1", "invoices")
	require.Equal(t, "invoices\n", s.ok("", "topic", "list", "-o", "value"))
	s.requireNotes("produce invoices-copy --create 1")
	s.requireNotes("produce invoces --create 1 --new")
}

func TestMisspelledNamesInRulesAreRejected(t *testing.T) {
	s := newRegistryShell(t)
	s.addPayroll()
	s.okLines("user create billing", "topic create orderz")
	s.register("orders-value", orderV1)
	const read, noUser = "acl add --operation read ", " does not exist, so only a certificate or a JWT can have that name"
	for _, step := range [][]string{
		{read + "--user billing --topic invoices --group payroll,mailer --subject orders-value --transactional-id x --cluster"},
		{read + "--user *,ANONYMOUS --topic *,invoce* --group pay*"},
		{read + "--user shipping --topic parcels", `topic "parcels" does not exist`, `user "shipping"` + noUser},
		{"acl add --operation write --user shipping --topic parcels"},
		{read + "--user billings --cluster --new"},
		{"acl remove --operation read --user billings --cluster"},
		{"quota set --user shipping --requests 1"},
		{"quota set --user Billing --requests 1 --new"},
		{"quota set --user Billing --requests 0"},
		{"quota set --default --requests 100000"},
		{"schema config orders-value"},
		{"schema config :.staging:"},
		{"schema mode payments-value", `subject "payments-value" does not exist`},
	} {
		s.requireNotes(step[0], step[1:]...)
	}
	state := func() string { return s.ok("", "acl", "list") + s.ok("", "quota", "list") + s.schema("list") }
	before := state()
	s.requireTypo("acl add --operation read,write --user User:biling --topic invoces --group payrol -o json", "billing", "invoices", "payroll")
	for line, meant := range map[string]string{
		read + "--user shippin --cluster": "shipping", read + "--user billing --topic parcel": "parcels",
		read + "--user billing --group mailr": "mailer", "quota set --user biling --requests 1": "billing", "acl list --user biling": "billing",
		"acl remove --operation read --user billing --topic invoices,invoces": "invoices",
		"schema config order-value --compatibility none":                      "orders-value", "schema mode order-value --set readonly": "orders-value",
		"schema check order-value -": "orders-value", "schema register order-value -": "orders-value",
	} {
		s.requireTypo(line, meant)
	}
	require.Equal(t, before, state())
	s.register("orders-key", orderV1)
	s.register("orderz-value", orderV1) // Its topic exists.
	s.register("order-value", orderV1, "--new")
}

func TestHintsOmitWhatTheCallerMayNotDescribe(t *testing.T) {
	s := newRegistryShell(t)
	s.okLines("topic create public-prices", "topic create secret-plans", "acl add --user ANONYMOUS --operation alter --cluster",
		"acl add --user ANONYMOUS --operation describe --topic public-*,secret-plan --new", "user create root --admin")
	_, err := s.meta.Propose(t.Context(), fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce"}))
	require.NoError(t, err)

	denied := func(method string) error {
		if method == "GetTopic" || method == "ListDeletedTopics" {
			t.Error("the lookup has sent a request that the cluster may deny")
			return status.Error(codes.PermissionDenied, "denied")
		}
		return nil
	}
	s.before.Store(&denied)
	s.requireHints(map[string]string{"txn list --topic public-price": "did you mean public-prices?", "txn list --topic secret-plan": ""})
	s.requireNotes("acl add --user root --operation read --topic secret-plans,secret-plant,public-prices --new")
	s.requireNotes("acl add --user root --operation read --topic hidden")
	s.requireTypo("acl add --user root --operation read --topic public-price", "public-prices")
}

func TestFailedLookupsChangeNothing(t *testing.T) {
	s := newRegistryShell(t)
	s.addPayroll()
	failing := []string{"ListTopics", "ListGroups", "ListUsers", "DescribeGroup"}
	fail := func(method string) error {
		if slices.Contains(failing, method) {
			return status.Error(codes.Internal, "broken")
		}
		return nil
	}
	s.before.Store(&fail)
	s.requireHints(map[string]string{"topic describe invoces": ""})
	s.requireNotes("group reset payrol --topic invoices --to end --execute")
	s.requireNotes("acl add --user biling --operation read --group audit --topic invoces", `topic "invoces" does not exist`)
}

// The clock is virtual, so the duration is exact.
func TestUnavailableLookupLeavesTimeForTheCommand(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.okLines("topic create invoices")
		s.node.Before = func(method string) error {
			if method == "DescribeGroup" {
				return status.Error(codes.Unavailable, "no leader")
			}
			return nil
		}
		for timeout, limit := range map[string]time.Duration{"1m": lookupTimeout, "1s": time.Second / 4} {
			start := time.Now()
			s.requireNotes("group reset g" + timeout + " --topic invoices --to end --execute --timeout " + timeout)
			require.LessOrEqual(t, time.Since(start), limit)
			require.Zero(t, s.cluster.Offset("g"+timeout, "invoices", 0))
		}
	})
}

func TestSuggestionsAreFewAndEscaped(t *testing.T) {
	names := make([]string, 100_000)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%05d", strings.Repeat("x", 240), i)
	}
	require.Equal(t, strings.Join(names[:maxSuggestions], " or "), suggest(names[0][:245]+"a", names))
	require.NotContains(t, suggest("payroll", []string{"payroll\x1b[2J"}), "\x1b")
	require.Empty(t, suggest("payroll", []string{"payroll"}))
}
