package main

// Every command follows three rules, and this file is their home:
//
//  1. A command that knows that its result is wrong or incomplete fails. It changes nothing if it can tell in advance.
//     Otherwise it calls incomplete, and still prints what it has.
//  2. A command that irreversibly loses records, jobs or offsets first shows what it would lose, and needs a
//     confirmation. If that depends on the state of the cluster, it calls requireConfirmation.
//  3. A command acts on the cluster, the names and the time that the user meant, and shows how it resolved them.
//     withClient calls applyRules for the first two, and parsePosition shows a time.
//
// A command without a row in the table does not run.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
)

// effect is the most that a command can do to a cluster.
type effect int

const (
	// reads changes nothing in a running cluster.
	reads effect = iota
	// changes only adds something, or sets what the user can set back. Such a command names its cluster if a variable
	// or a profile has chosen it.
	changes
	// destroys deletes or overwrites something. Such a command always names its cluster.
	destroys
)

// rule describes a command to the code that enforces the three rules.
type rule struct {
	effect effect
	// when reports whether a command line has the effect, and otherwise only reads. It is nil if all of them have it.
	when func(*cobra.Command) bool
	// confirm is the flag without which the command does not irreversibly lose records, jobs or offsets. It is empty if
	// the command cannot lose any.
	confirm string
	// partial is the help of --partial, which makes an incomplete result a success. Without it, there is no such flag.
	partial string
	// checksEnds is set if the command finds out itself whether a stale node has cost it anything; see checkCurrent.
	checksEnds bool
	// unknown lists the kinds of names that need not exist. The command gets the flag --new; see checkUnknownNames.
	unknown []*nameKind
	// creates is set if such a name is the normal case, which needs no note. It reports whether a command line allows one.
	creates func(*cobra.Command) bool
}

// effectOf returns the effect of the command line that cmd has parsed.
func (r rule) effectOf(cmd *cobra.Command) effect {
	if r.when != nil && !r.when(cmd) {
		return reads
	}
	return r.effect
}

func always(*cobra.Command) bool { return true }

func withArgument(cmd *cobra.Command) bool { return cmd.Flags().NArg() > 0 }

func withAnyFlag(names ...string) func(*cobra.Command) bool {
	return func(cmd *cobra.Command) bool { return slices.ContainsFunc(names, cmd.Flags().Changed) }
}

var (
	aclKinds     = []*nameKind{userKind, topicKind, groupKind, subjectKind}
	groupsOnly   = []*nameKind{groupKind}
	usersOnly    = []*nameKind{userKind}
	subjectsOnly = []*nameKind{subjectKind}
	// topicsOfTheSource has no kind, because only the nodes can look these names up; see checkMirrorTypos.
	topicsOfTheSource = []*nameKind{}
)

// These texts are the help of --partial in several rows.
const (
	mayBeStale   = "succeed although the node cannot reach the metadata group"
	lacksClients = "succeed although some clients are missing"
)

// rules has a row for each command that runs, by its path below the root.
var rules = map[string]rule{
	"acl add":    {effect: changes, unknown: aclKinds},
	"acl list":   {unknown: usersOnly},
	"acl remove": {effect: destroys, unknown: aclKinds, partial: "succeed although a wider ACL allows what a missing one would have"},

	"bench consume": {},
	"bench e2e":     {effect: changes},
	"bench produce": {effect: changes},

	"client describe": {partial: lacksClients},
	"client list":     {unknown: []*nameKind{topicKind, groupKind}, partial: lacksClients},

	"cluster balance off":       {effect: changes},
	"cluster balance on":        {effect: changes},
	"cluster balance plan":      {partial: "succeed although some nodes have not reported their load"},
	"cluster balance plan-only": {effect: changes},
	"cluster cordon":            {effect: changes},
	"cluster decommission":      {effect: destroys},
	"cluster drain":             {effect: changes},
	"cluster events":            {partial: "succeed although some nodes do not respond"},
	"cluster finish-upgrade":    {effect: destroys},
	"cluster hold-upgrade":      {effect: changes},
	"cluster rebuild-page":      {},
	"cluster recover":           {confirm: "execute"},
	"cluster security":          {effect: destroys, when: withArgument},
	"cluster shards":            {effect: changes, when: withArgument, partial: "succeed although the list may be stale, or lacks the sizes"},
	"cluster shrink":            {effect: destroys, confirm: "yes"},
	"cluster status":            {},
	"cluster storage":           {partial: mayBeStale},
	"cluster transfer-leader":   {effect: changes},
	"cluster uncordon":          {effect: changes},
	"cluster undrain":           {effect: changes},

	"completion": {},

	"consume": {
		effect: changes, when: withAnyFlag("group"), unknown: groupsOnly, checksEnds: true,
		partial: "succeed although records are missing from the output, or cannot be decoded",
	},

	"dev": {},

	"group delete":   {effect: destroys, confirm: "execute"},
	"group describe": {},
	"group list":     {},
	"group reset":    {effect: destroys, confirm: "execute", unknown: groupsOnly},
	"group undo":     {effect: destroys, confirm: "execute"},

	"health": {},

	"mirror alter":   {effect: destroys, confirm: "yes", unknown: topicsOfTheSource},
	"mirror create":  {effect: changes, unknown: topicsOfTheSource},
	"mirror delete":  {effect: destroys, confirm: "yes"},
	"mirror list":    {partial: mayBeStale},
	"mirror pause":   {effect: changes},
	"mirror promote": {effect: destroys, confirm: "yes"},
	"mirror reset":   {effect: destroys, confirm: "yes"},
	"mirror resume":  {effect: destroys, confirm: "yes", partial: "succeed although some topics remain stopped"},
	"mirror status":  {},
	"mirror verify":  {},

	"partition cancel": {effect: changes},
	"partition move":   {effect: changes},
	"partition moves":  {partial: mayBeStale},
	"partition pin":    {effect: changes},
	"partition unpin":  {effect: changes},

	"produce": {
		effect: changes, unknown: []*nameKind{topicKind}, creates: withAnyFlag("create"),
		partial: "accept an export that is incomplete, filtered or reordered, and an empty input",
	},

	"profile alter":  {},
	"profile create": {},
	"profile delete": {},
	"profile list":   {},
	"profile show":   {},
	"profile use":    {},

	"queue alter":     {effect: destroys, confirm: "execute"},
	"queue create":    {effect: changes},
	"queue delete":    {effect: destroys, confirm: "execute"},
	"queue describe":  {partial: "succeed although the counts omit some partitions"},
	"queue list":      {partial: "succeed although the counts omit some partitions"},
	"queue receive":   {effect: changes},
	"queue redrive":   {effect: destroys, confirm: "skip-undeliverable"},
	"queue reset":     {effect: destroys, confirm: "execute"},
	"queue unsettled": {partial: "succeed although the default of --max has cut the list"},

	"quota list": {},
	"quota set":  {effect: changes, unknown: usersOnly},

	"schema check": {unknown: subjectsOnly},
	"schema config": {
		effect: changes, unknown: subjectsOnly,
		when: withAnyFlag("compatibility", "compatibility-policy", "compatibility-group", "validate-new-schemas", "normalize", "alias", "reset"),
	},
	"schema delete":   {effect: destroys, confirm: "yes"},
	"schema get":      {},
	"schema import":   {effect: changes},
	"schema list":     {},
	"schema mode":     {effect: changes, when: withAnyFlag("set", "reset"), unknown: subjectsOnly},
	"schema register": {effect: changes, unknown: subjectsOnly, creates: always},

	"segment inspect": {},

	"server": {},

	"tls add-ca":   {},
	"tls add-user": {},
	"tls init":     {},

	"token create": {effect: changes},
	"token delete": {effect: destroys},
	"token list":   {},

	"topic alter":    {effect: destroys, confirm: "execute"},
	"topic create":   {effect: changes},
	"topic delete":   {effect: destroys, confirm: "yes"},
	"topic describe": {partial: "succeed although the ends of the partitions are unknown"},
	"topic list":     {partial: mayBeStale},
	"topic trim":     {effect: destroys, confirm: "execute", partial: "succeed although the preview may lack consumer groups and queues"},
	"topic undelete": {effect: destroys, confirm: "execute"},

	"txn abort":    {effect: destroys, confirm: "yes"},
	"txn describe": {partial: "succeed although some shards do not respond"},
	"txn list":     {partial: "succeed although some shards do not respond"},

	"user alter":    {effect: destroys},
	"user create":   {effect: changes},
	"user delete":   {effect: destroys},
	"user list":     {},
	"user password": {effect: destroys},

	"version": {},
}

// ruleOf returns the row of cmd, and reports whether it has one.
func ruleOf(cmd *cobra.Command) (rule, bool) {
	r, ok := rules[strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")]
	return r, ok
}

// addRuleFlags guards the selectors of cmd and its descendants, and registers the flags that their rows call for.
func addRuleFlags(cmd *cobra.Command) {
	guardSelectors(cmd.Flags())
	r, _ := ruleOf(cmd)
	if r.partial != "" {
		cmd.Flags().Bool("partial", false, r.partial)
	}
	if r.unknown != nil {
		cmd.Flags().Bool("new", false, "accept a name that does not exist, although it resembles one that does")
	}
	for _, sub := range cmd.Commands() {
		addRuleFlags(sub)
	}
}

// runE adapts fn to cobra's RunE, and records that parsing of the command line has succeeded.
func (a *app) runE(fn func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		a.command, a.args = cmd, args
		var ok bool
		if a.rule, ok = ruleOf(cmd); !ok {
			return fmt.Errorf("command %q has no row in the table of rules", cmd.CommandPath())
		}
		if err := fn(cmd.Context(), cmd, args); err != nil {
			a.logOmissions()
			return err
		}
		return a.checkComplete()
	}
}

// isSet reports whether the running command has a boolean flag of that name, and it is true.
func (a *app) isSet(flag string) bool {
	f := a.command.Flags().Lookup(flag)
	return f != nil && f.Value.String() == "true"
}

// incomplete records what the result lacks. The command continues and prints what it has, but then fails unless it has
// --partial. It is safe for concurrent use.
func (a *app) incomplete(format string, args ...any) {
	a.stderrMu.Lock()
	defer a.stderrMu.Unlock()
	if text := fmt.Sprintf(format, args...); !slices.Contains(a.omissions, text) {
		a.omissions = append(a.omissions, text)
	}
}

// checkCurrent marks the result of a command that reads as incomplete, if it comes from a node that cannot reach the
// metadata group. A command without --partial is one that reports that state itself.
func (a *app) checkCurrent(admin *client.Admin) {
	if a.rule.effectOf(a.command) == reads && a.rule.partial != "" && !a.rule.checksEnds && admin.Outdated() {
		a.incomplete("the node cannot reach the metadata group, so its view may be stale")
	}
}

func (a *app) logOmissions() {
	for _, text := range a.omissions {
		a.logf("the result is incomplete: %s", text)
	}
}

// checkComplete returns the error of a command that has called incomplete.
func (a *app) checkComplete() error {
	if len(a.omissions) == 0 || a.isSet("partial") {
		a.logOmissions()
		return nil
	}
	text := "the result is incomplete: " + strings.Join(a.omissions, "; ")
	if a.rule.partial != "" {
		text += "; add --partial to accept that"
	}
	return errors.New(text)
}

// confirmed reports whether the command line has the flag that allows an irreversible loss.
func (a *app) confirmed() bool { return a.isSet(a.rule.confirm) }

// requireConfirmation returns an error that describes a loss, unless the command line confirms it.
func (a *app) requireConfirmation(loss error) error {
	if a.confirmed() {
		return nil
	}
	return fmt.Errorf("%w; nothing was changed; add --%s to make the change", loss, a.rule.confirm)
}

// applyRules must precede the first request of a command, which must stop if it fails.
func (a *app) applyRules(ctx context.Context, c *connection, admin *client.Admin) error {
	if a.command == nil { // A shell is completing a command line.
		return nil
	}
	if e := a.rule.effectOf(a.command); e == destroys || e == changes && c.target.implied {
		a.nameCluster(ctx, c, admin)
	}
	return a.checkUnknownNames(ctx, admin)
}
