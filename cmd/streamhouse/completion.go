package main

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
)

// completionTimeout limits a request for completions. It is short because the user is waiting at the prompt.
const completionTimeout = time.Second

func (a *app) completionCommand() *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Generate a shell completion script",
		Long: `Generate a script that completes commands, flags, and the names of profiles, topics, groups,
nodes and shards. Names come from the cluster that the command would use. If the cluster does
not respond within a second, no names are offered.

SHELL is bash, zsh, fish or powershell. Bash requires the bash-completion package.`,
		Example: `  source <(streamhouse completion bash)                                # this bash, or from ~/.bashrc
  streamhouse completion bash >/etc/bash_completion.d/streamhouse      # all users' bash
  streamhouse completion zsh >"${fpath[1]}/_streamhouse"               # zsh, after compinit
  streamhouse completion fish >~/.config/fish/completions/streamhouse.fish
  streamhouse completion powershell | Out-String | Invoke-Expression   # this PowerShell`,
		Args:      exactArgs("SHELL"),
		ValidArgs: shells,
		RunE: a.runE(func(_ context.Context, cmd *cobra.Command, args []string) error {
			switch root := cmd.Root(); strings.ToLower(args[0]) {
			case "bash":
				return root.GenBashCompletionV2(a.stdout, true)
			case "zsh":
				return root.GenZshCompletion(a.stdout)
			case "fish":
				return root.GenFishCompletion(a.stdout, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(a.stdout)
			default:
				return usagef("SHELL %q: must be one of %s", args[0], strings.Join(shells, ", "))
			}
		}),
	}
}

// finder returns the candidates for the word that follows args.
type finder func(ctx context.Context, admin *client.Admin, args []string) ([]string, error)

// argumentFinders maps each command to the finders of its positional arguments.
func argumentFinders() map[string][]finder {
	node, subject, mirror, queue := []finder{findNodes}, []finder{findSubjects}, []finder{findMirrors}, []finder{findQueues}
	return map[string][]finder{
		"topic describe": {findTopics}, "topic alter": {findTopics}, "topic trim": {findTopics}, "topic delete": {findTopics},
		"topic undelete": {findDeletedTopics}, "produce": {findTopics}, "consume": {findTopics},
		"bench produce": {findTopics}, "bench consume": {findTopics}, "bench e2e": {findTopics},
		"group describe": {findGroups}, "group reset": {findGroups}, "group delete": {findGroups},
		"queue describe": queue, "queue alter": queue, "queue reset": queue, "queue delete": queue,
		"queue receive": queue, "queue unsettled": queue, "queue redrive": queue,
		"client describe": {findClients},
		"txn describe":    {findTransactions}, "txn abort": {findTransactions},
		"schema list": subject, "schema get": subject, "schema register": subject, "schema check": subject,
		"schema delete": subject, "schema config": subject, "schema mode": subject,
		"mirror status": mirror, "mirror verify": mirror, "mirror pause": mirror, "mirror resume": mirror,
		"mirror reset": mirror, "mirror promote": mirror, "mirror delete": mirror, "mirror alter": mirror,
		"cluster drain": node, "cluster undrain": node, "cluster cordon": node, "cluster uncordon": node, "cluster decommission": node,
		"cluster transfer-leader": {findShards, findReplicaNodes},
		"cluster shards":          {words("auto")}, "partition cancel": {findOpenMoves},
		"partition move": {findTopics}, "partition pin": {findTopics}, "partition unpin": {findTopics},
		"cluster security": {words("off", "observe", "enforce")},
		"user alter":       {findUsers}, "user delete": {findUsers}, "user password": {findUsers}, "token create": {findUsers},
	}
}

// flagFinders returns the finders of the flags that have the same meaning in all commands. A nil finder disables
// completion for the flag.
func flagFinders() map[string]finder {
	return map[string]finder{
		"topic": findTopics, "group": findGroups, "partition": findPartitions, "addr": nil, "key": nil, "timeout": nil, "max": nil,
		"output": words("table", "json", "value"), "acks": words("quorum", "durable"), "compression": words("none", "snappy", "lz4", "zstd"),
		"from": words("beginning", "end"), "to": words("beginning", "end"), "config": nil, "unset-config": words(fsm.ConfigKeys()...),
		"before":   words("end"),
		"to-shard": findShards, "to-node": findNodes, "user": findUsers, "operation": words(operations...),
		"subject": findSubjects, "key-subject": findSubjects, "value-subject": findSubjects,
		"topics": findMirrorTopics, "exclude-topics": findMirrorTopics, "groups": nil, "exclude-groups": nil, "map-principal": nil, "source": nil, "secret": nil,
		"dead-letter-topic": findTopics, "add-topic": findTopics, "remove-topic": findTopics,
		"sort": words(clientOrders...), "since": nil, "host": nil,
	}
}

// registerCompletions sets up completion for cmd and its subcommands.
func (a *app) registerCompletions(cmd *cobra.Command) {
	path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	if cmd.Runnable() && cmd.ValidArgs == nil {
		arguments := argumentFinders()[path]
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 && strings.HasSuffix(cmd.Use, " SUBJECT FILE") {
				return nil, cobra.ShellCompDirectiveDefault
			}
			if len(args) > 0 && strings.HasSuffix(cmd.Use, partitionsUsage) {
				return a.find(cmd, findPartitions, args, prefix)
			}
			if len(args) == 0 && slices.Contains([]string{"profile show", "profile use", "profile alter", "profile delete"}, path) {
				return completeProfiles(cmd, args, prefix)
			}
			if len(args) >= len(arguments) {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return a.find(cmd, arguments[len(args)], args, prefix)
		}
	}
	if cmd.Flags().Lookup("profile") != nil {
		_ = cmd.RegisterFlagCompletionFunc("profile", completeProfiles) // cannot fail: the flag exists
	}
	for name, find := range flagFinders() {
		if cmd.Flags().Lookup(name) == nil || (name == "config" && path == "server") {
			continue
		}
		if name == "to" && path == "cluster shrink" {
			find = findNodes
		}
		if name == "unset-config" && path == "queue alter" {
			find = findQueueConfigs
		}
		_ = cmd.RegisterFlagCompletionFunc(name, func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return a.find(cmd, find, args, prefix)
		}) // cannot fail: the flag exists and is registered only once
	}
	for _, sub := range cmd.Commands() {
		a.registerCompletions(sub)
	}
}

// completeProfiles is not a finder, because it must work when no connection can be set up.
func completeProfiles(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
	var names []string
	if f, err := loadProfiles(); err == nil {
		names = slices.DeleteFunc(f.Names(), func(name string) bool { return !strings.HasPrefix(name, prefix) })
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// find returns the finder's candidates that start with prefix. It ignores errors, because a message would garble the
// prompt.
func (a *app) find(cmd *cobra.Command, find finder, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if find == nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	conn := connection{timeout: completionTimeout, hasAddrFlag: cmd.Flags().Changed("addr")}
	conn.allowPlaintext = cmd.Flag("allow-plaintext")
	for name, to := range map[string]*string{
		"addr": &conn.addr, "profile": &conn.profile, "token-file": &conn.tokenFile,
		"tls-ca": &conn.tls.CA, "tls-cert": &conn.tls.Cert, "tls-key": &conn.tls.Key,
	} {
		if f := cmd.Flag(name); f != nil {
			*to = f.Value.String()
		}
	}
	var found []string
	_ = conn.withAdmin(cmd.Context(), a, func(ctx context.Context, admin *client.Admin) error {
		all, err := find(ctx, admin, args)
		for _, word := range all {
			if strings.HasPrefix(word, prefix) {
				found = append(found, word)
			}
		}
		return err
	})
	return found, cobra.ShellCompDirectiveNoFileComp
}

func words(list ...string) finder {
	return func(context.Context, *client.Admin, []string) ([]string, error) { return list, nil }
}

// mapStrings returns the result of calling word on each element of list.
func mapStrings[T any](list []T, word func(T) string) []string {
	words := make([]string, 0, len(list))
	for _, t := range list {
		words = append(words, word(t))
	}
	return words
}

func findTopics(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	topics, err := admin.ListTopics(ctx)
	return mapStrings(topics, func(t client.TopicSummary) string { return t.Name }), err
}

func findDeletedTopics(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	trash, err := admin.ListDeletedTopics(ctx, "")
	names := mapStrings(trash.Topics, func(t client.DeletedTopic) string { return t.Name })
	return slices.Compact(slices.Sorted(slices.Values(names))), err
}

func findSubjects(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	subjects, err := admin.ListSubjects(ctx, "", false)
	return mapStrings(subjects, func(s client.Subject) string { return s.Latest.Subject }), err
}

func findMirrors(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	mirrors, err := admin.ListMirrors(ctx)
	return mapStrings(mirrors, func(m client.Mirror) string { return m.Name }), err
}

// findMirrorTopics returns the topics of the mirror named by the first argument.
func findMirrorTopics(ctx context.Context, admin *client.Admin, args []string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	s, err := admin.DescribeMirror(ctx, args[0], client.MirrorQuery{})
	return mirrorTopicNames(s.Topics), err
}

func findUsers(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	users, err := admin.ListUsers(ctx)
	return mapStrings(users, func(u client.User) string { return u.Name }), err
}

func findTransactions(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	list, err := admin.ListTransactions(ctx, client.TransactionFilter{})
	return mapStrings(list.Transactions, func(t client.Transaction) string { return groupNameText(t.ID) }), err
}

func findGroups(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	groups, err := admin.ListGroups(ctx)
	return mapStrings(groups, func(g client.GroupSummary) string { return groupNameText(g.Name) }), err
}

func findClients(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	list, err := admin.ListClients(ctx, client.ClientFilter{Since: clientRetention, Limit: maxClients})
	return slices.Compact(slices.Sorted(slices.Values(mapStrings(list.Clients, clientName)))), err
}

func findQueues(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	queues, err := admin.ListQueues(ctx)
	return mapStrings(queues, func(q client.QueueSummary) string { return groupNameText(q.Name) }), err
}

// findQueueConfigs returns the configs of the queue named by the first argument.
func findQueueConfigs(ctx context.Context, admin *client.Admin, args []string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	q, err := admin.DescribeQueue(ctx, args[0])
	return mapStrings(q.Configs, func(c client.QueueConfig) string { return c.Name }), err
}

// findPartitions returns the partitions of the topic named by the first argument.
func findPartitions(ctx context.Context, admin *client.Admin, args []string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	t, err := admin.DescribeTopic(ctx, args[0])
	return mapStrings(t.Partitions, func(p client.Partition) string { return strconv.Itoa(int(p.Number)) }), err
}

func findOpenMoves(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	moves, err := admin.ListMoves(ctx)
	return mapStrings(withoutClosedMoves(moves), moveID), err
}

func nodeID(n client.Node) string { return n.ID }

func findNodes(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	c, err := admin.ClusterStatus(ctx)
	return mapStrings(c.Nodes, nodeID), err
}

func shardNumber(s client.Shard) string { return strconv.FormatUint(uint64(s.Number), 10) }

func findShards(ctx context.Context, admin *client.Admin, _ []string) ([]string, error) {
	c, err := admin.ClusterStatus(ctx)
	return mapStrings(c.Shards, shardNumber), err
}

// findReplicaNodes returns the nodes that have a replica of the shard named by the first argument.
func findReplicaNodes(ctx context.Context, admin *client.Admin, args []string) ([]string, error) {
	c, err := admin.ClusterStatus(ctx)
	for _, s := range c.Shards {
		if shardNumber(s) == args[0] {
			return mapStrings(s.Replicas, func(r client.Replica) string { return r.Node }), err
		}
	}
	return nil, err
}
