package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// aclJSON is the output of -o json. Its field names are stable.
type aclJSON struct {
	User         string `json:"user"`
	Host         string `json:"host"`
	ResourceType string `json:"resource_type"`
	Name         string `json:"name"`
	Prefix       bool   `json:"prefix"`
	Operation    string `json:"operation"`
	Deny         bool   `json:"deny"`
}

var operations = []string{"all", "read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs"}

func (a *app) aclCommand() *cobra.Command {
	return withAlias("acls", parentCommand("acl", "Manage access control lists (ACLs)",
		`Manage the ACLs that grant permissions to users. A deny ACL overrides all allow ACLs. The
read, write, delete and alter permissions each imply describe.`,
		`  streamhouse acl add --user billing --operation write --topic 'invoices-*'
  streamhouse acl add --user reports --operation read --topic invoices-eu --group reports`,
		a.aclAdd(), a.aclList(), a.aclRemove()))
}

// aclFlags describes one ACL for each combination of user, operation and resource.
type aclFlags struct {
	users, operations, topics, groups, transactionalIDs, subjects []string
	host                                                          string
	cluster, deny, literal                                        bool
}

func (f *aclFlags) add(cmd *cobra.Command) *cobra.Command {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.users, "user", nil, "user `names`, * for all users, or ANONYMOUS")
	flags.StringSliceVar(&f.operations, "operation", nil, "operation `names`: "+strings.Join(operations, ", "))
	flags.StringSliceVar(&f.topics, "topic", nil, "topic `names`; PREFIX* matches a prefix and * matches all topics")
	flags.StringSliceVar(&f.groups, "group", nil, "consumer group `names`, with the same patterns as --topic")
	flags.StringSliceVar(&f.transactionalIDs, "transactional-id", nil, "transactional `ids`, with the same patterns as --topic")
	flags.StringSliceVar(&f.subjects, "subject", nil, "`subjects` of the schema registry, with the same patterns as --topic")
	flags.BoolVar(&f.cluster, "cluster", false, "apply to the cluster itself: nodes, metrics, users and their permissions")
	flags.StringVar(&f.host, "host", "*", "IP `address` of the client")
	flags.BoolVar(&f.deny, "deny", false, "deny instead of allow")
	flags.BoolVar(&f.literal, "literal", false, "treat surrounding spaces and a trailing * as part of each name")
	return cmd
}

func (f *aclFlags) acls() (all []client.ACL, err error) {
	resources := slices.Concat(f.patterns("topic", f.topics), f.patterns("group", f.groups), f.patterns("transactional-id", f.transactionalIDs), f.patterns("subject", f.subjects))
	if f.cluster {
		resources = append(resources, client.ACL{ResourceType: "cluster"})
	}
	for _, user := range f.users {
		for _, acl := range resources {
			for _, op := range f.operations {
				acl.User, acl.Host, acl.Operation, acl.Deny = userName(user), f.host, operationName(op), f.deny
				all = append(all, acl)
			}
		}
	}
	if len(all) == 0 {
		return nil, usagef("an ACL requires --user, --operation, and one of --topic, --group, --transactional-id, --subject or --cluster")
	}
	return all, nil
}

// aclName returns the resource name of an ACL. It quotes a name that could be mistaken for a pattern or for several
// values.
func aclName(acl client.ACL) string {
	quoted := strconv.Quote(acl.Name)
	if acl.Name == "*" && !acl.Prefix || quoted == `"`+acl.Name+`"` && !strings.ContainsAny(acl.Name, "* ") {
		return acl.Name
	}
	return quoted
}

func (f *aclFlags) patterns(resourceType string, names []string) (out []client.ACL) {
	for _, name := range names {
		acl := client.ACL{ResourceType: resourceType, Name: strings.TrimSpace(name)}
		if f.literal {
			acl.Name = name
		} else if acl.Name != "*" {
			acl.Name, acl.Prefix = strings.CutSuffix(acl.Name, "*")
		}
		out = append(out, acl)
	}
	return out
}

// userName returns the user name in input, without the "User:" prefix that Kafka's tools use.
func userName(input string) string { return strings.TrimPrefix(strings.TrimSpace(input), "User:") }

// operationName returns the canonical name of an operation. It also accepts the spellings that Kafka's tools use, such
// as DescribeConfigs. Unknown input is returned unchanged.
func operationName(input string) string {
	stripSeparators := strings.NewReplacer("-", "", "_", "", " ", "").Replace
	for _, op := range operations {
		if strings.EqualFold(stripSeparators(op), stripSeparators(input)) {
			return op
		}
	}
	return input
}

func (a *app) aclAdd() *cobra.Command {
	var c connection
	var f aclFlags
	return c.withFlags(f.add(&cobra.Command{
		Use:   "add",
		Short: "Add ACLs",
		Long: `Add one ACL for each combination of user, operation and resource. A producer needs the write
permission on its topics. A consumer needs the read permission on its topics and its group.
A transactional producer also needs the write permission on its transactional id.

The subjects TOPIC-key and TOPIC-value inherit the ACLs of their topic. Use --subject for
other subjects, such as shared types.`,
		Example: `  streamhouse acl add --user billing --operation read,write --topic 'logs-*'
  streamhouse acl add --user '*' --operation all --topic logs-secret --deny`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			acls, err := f.acls()
			if err != nil {
				return err
			}
			if err := admin.AddACLs(ctx, acls...); err != nil {
				return err
			}
			if s, err := admin.Security(ctx); err == nil && s.Mode != "enforce" {
				a.logf("the security mode is %s, so ACLs are not enforced; run \"streamhouse cluster security enforce\" to enforce them", s.Mode)
			}
			return a.writeACLs(c.format, acls)
		}),
	}))
}

func (a *app) aclRemove() *cobra.Command {
	var c connection
	var f aclFlags
	return c.withFlags(f.add(&cobra.Command{
		Use: "remove", Aliases: []string{"rm", "delete"},
		Short: "Remove ACLs",
		Long: `Remove the ACLs that "acl add" would add with the same flags. The command fails if none of
them exists. It also fails if one is missing while a wider ACL of the user allows its operation.`,
		Example: "  streamhouse acl remove --user billing --operation write --topic 'logs-*'",
		Args:    exactArgs(),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			acls, err := f.acls()
			if err != nil {
				return err
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				removed, err := admin.RemoveACLs(ctx, acls...)
				if err != nil {
					return err
				}
				if removed == 0 {
					return fmt.Errorf("no matching ACL found; see streamhouse acl list --user %s", shellQuote(acls[0].User))
				}
				if removed < len(acls) {
					a.checkRevoked(ctx, admin, acls)
				}
				return a.printResult(c.format, map[string]int{"removed": removed}, "removed %d of %s", removed, output.Count(len(acls), "ACL"))
			})
		}),
	}))
}

// checkRevoked makes the result incomplete if a user keeps a permission that the removal was meant to revoke.
func (a *app) checkRevoked(ctx context.Context, admin *client.Admin, removed []client.ACL) {
	remaining, err := admin.ListACLs(ctx)
	if err != nil {
		a.incomplete("some of the ACLs did not exist, and the remaining ones are unknown: %v", err)
	}
	for _, wide := range remaining {
		if slices.ContainsFunc(removed, func(acl client.ACL) bool { return allowsToo(wide, acl) }) {
			a.incomplete("user %s keeps the ACL that allows %s on %s", wide.User, wide.Operation, aclResource(wide))
		}
	}
}

// allowsToo reports whether an ACL allows what another ACL of the same user would.
func allowsToo(wide, acl client.ACL) bool {
	covers := acl.ResourceType == "cluster" || wide.Prefix && strings.HasPrefix(acl.Name, wide.Name) ||
		!wide.Prefix && (wide.Name == "*" || wide.Name == acl.Name && !acl.Prefix)
	return !wide.Deny && !acl.Deny && wide.User == acl.User && wide.ResourceType == acl.ResourceType && covers &&
		(wide.Operation == "all" || wide.Operation == acl.Operation)
}

// aclResource returns the type and the name or pattern of an ACL's resource.
func aclResource(acl client.ACL) string {
	resource := acl.ResourceType
	if resource != "cluster" {
		resource += ":" + aclName(acl)
	}
	if acl.Prefix {
		resource += "*"
	}
	return resource
}

func (a *app) aclList() *cobra.Command {
	var c connection
	var user string
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List ACLs",
		Long:    "List ACLs, sorted by user and resource.",
		Example: "  streamhouse acl list --user billing",
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			acls, err := admin.ListACLs(ctx)
			if err != nil {
				return err
			}
			return a.writeACLs(c.format, slices.DeleteFunc(acls, func(acl client.ACL) bool { return user != "" && acl.User != userName(user) && acl.User != "*" }))
		}),
	}
	cmd.Flags().StringVar(&user, "user", "", "show only the ACLs that apply to the user with this `name`, including those for all users")
	return c.withFlags(cmd)
}

func (a *app) writeACLs(format output.Format, acls []client.ACL) error {
	list, rows := []aclJSON{}, a.newTable("USER", "PERMISSION", "OPERATION", "RESOURCE", "HOST")
	var lines []string
	for _, acl := range acls {
		permission, resource := "allow", aclResource(acl)
		if acl.Deny {
			permission = "deny"
		}
		list, lines = append(list, aclJSON(acl)), append(lines, strings.Join([]string{acl.User, permission, acl.Operation, resource, acl.Host}, " "))
		rows.Add(acl.User, permission, acl.Operation, resource, acl.Host)
	}
	return output.Write(a.stdout, format, list, rows, lines)
}
