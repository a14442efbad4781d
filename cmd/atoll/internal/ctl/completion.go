package ctl

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// completeWait is the timeout of the admin API calls for one shell completion.
const completeWait = 2 * time.Second

// lister returns the completions for one argument, each with a description after a tab. args are the preceding
// arguments.
type lister func(ctx context.Context, c *adminapi.Client, args []string) ([]cobra.Completion, error)

// argumentNames returns the lister of each positional argument, by command path.
func argumentNames() map[string][]lister {
	return map[string][]lister{
		"ns show": {namespaceNames}, "ns update": {namespaceNames}, "ns rename": {namespaceNames}, "ns suspend": {namespaceNames},
		"ns hot-keys": {namespaceNames}, "ns largest-keys": {namespaceNames},
		"ns resume": {namespaceNames}, "ns read-only": {namespaceNames, onOffWords}, "ns delete": {namespaceNames},
		"token create": {namespaceNames}, "token list": {namespaceNames},
		"token update": {namespaceNames, tokenIDs}, "token rotate": {namespaceNames, tokenIDs}, "token revoke": {namespaceNames, tokenIDs},
		"node show": {nodeIDs}, "node update": {nodeIDs}, "node drain": {nodeIDs}, "node remove": {nodeIDs},
		"group set-primary": {groupsOrReplicas, replicasOf}, "group status": {groupIDs}, "group update": {groupIDs}, "group evacuate": {groupIDs},
		"meta remove": {metadataNodeIDs}, "meta transfer": {metadataNodeIDs},
	}
}

// flagWords returns the shell completions for the values of command-specific flags. Flags that are configuration keys
// get their completions from the configuration table instead.
func flagWords() map[string][]cobra.Completion {
	durabilities := []cobra.Completion{
		"async\tfsynced within a second", "local\tfsynced before the reply", "replicated\twritten by every in-sync member before the reply",
		"durable\tfsynced by every in-sync member before the reply",
	}
	words := map[string][]cobra.Completion{
		"ns create --role": {"read-only", "read-write", "owner"}, "ns undelete --role": {"read-only", "read-write", "owner"},
		"token create --role":    {"read-only", "read-write", "owner", "viewer", "operator", "admin"},
		"access set --role":      {"read-only", "read-write", "owner", "viewer", "operator", "admin"},
		"node invite --role":     {"data", "meta", "server"},
		"ns create --durability": durabilities, "ns update --durability": durabilities,
		"group update --failover": {"on", "off"}, "node update --leads": {"on", "off"},
		"cluster update --default-durability": durabilities, "cluster update --require-token": {"on", "off"},
	}
	for s := range setting.All() {
		create, update := "ns create --"+s.FlagName(), "ns update --"+s.FlagName()
		switch {
		case s.UpdateHelp == "", words[update] != nil:
		case s.Kind == setting.Switch:
			words[update] = []cobra.Completion{"on", "off"}
		case s.Kind == setting.Word:
			words[update] = s.ChoiceValues()
			if s.CreateHelp != "" {
				words[create] = s.ChoiceValues()
			}
		}
	}
	return words
}

// AddCompletions registers the shell completion of arguments and flags. Arguments are completed from the admin API, and
// have no completions if it can't be reached.
func AddCompletions(p *cli.Program, root *cobra.Command) {
	for path, listers := range argumentNames() {
		mustFind(root, strings.Fields(path)).ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) >= len(listers) {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			found, err := listCompletions(p, c, args, listers[len(args)])
			if err != nil {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			matching := slices.DeleteFunc(found, func(name string) bool { return !strings.HasPrefix(name, typed) })
			return matching, cobra.ShellCompDirectiveNoFileComp
		}
	}
	for path, values := range flagWords() {
		command, flag, _ := strings.Cut(path, " --")
		if err := mustFind(root, strings.Fields(command)).RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)); err != nil {
			panic(err) // flagWords names a flag that doesn't exist.
		}
	}
}

func mustFind(root *cobra.Command, path []string) *cobra.Command {
	c, rest, err := root.Find(path)
	if err != nil || len(rest) > 0 {
		panic("there is no command " + strings.Join(path, " "))
	}
	return c
}

func listCompletions(p *cli.Program, c *cobra.Command, args []string, list lister) ([]cobra.Completion, error) {
	conf, err := p.LoadConfig(c.Flags())
	if err != nil {
		return nil, err
	}
	client, _, err := cli.ConnectAdmin(conf)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.Context(), completeWait)
	defer cancel()
	return list(ctx, client, args)
}

func onOffWords(context.Context, *adminapi.Client, []string) ([]cobra.Completion, error) {
	return []cobra.Completion{"on", "off"}, nil
}

// completionsOf converts a list to completions with descriptions, and passes err through.
func completionsOf[T any](list []T, err error, describe func(T) (name, what string)) ([]cobra.Completion, error) {
	var found []cobra.Completion
	for _, e := range list {
		found = append(found, cobra.CompletionWithDesc(describe(e)))
	}
	return found, err
}

func namespaceNames(ctx context.Context, c *adminapi.Client, _ []string) ([]cobra.Completion, error) {
	list, err := c.Namespaces(ctx)
	return completionsOf(list, err, func(n adminapi.Namespace) (string, string) { return n.Name, n.State })
}

func tokenIDs(ctx context.Context, c *adminapi.Client, args []string) ([]cobra.Completion, error) {
	list, err := c.Tokens(ctx, args[0])
	return completionsOf(list, err, func(t adminapi.Token) (string, string) {
		return t.ID, strings.TrimSpace(t.Role + " " + strconv.Quote(t.Label))
	})
}

func nodeIDs(ctx context.Context, c *adminapi.Client, _ []string) ([]cobra.Completion, error) {
	list, err := c.Nodes(ctx)
	return completionsOf(list.Nodes, err, func(n adminapi.Node) (string, string) { return n.ID, n.RESPAddr })
}

func groupIDs(ctx context.Context, c *adminapi.Client, _ []string) ([]cobra.Completion, error) {
	list, err := c.Groups(ctx)
	return completionsOf(list.Groups, err, func(g adminapi.Group) (string, string) {
		return strconv.FormatUint(uint64(g.ID), 10), "primary " + g.Primary
	})
}

// replicaIDs returns the replicas of a group, or of all groups if group is empty.
func replicaIDs(ctx context.Context, c *adminapi.Client, group string) ([]cobra.Completion, error) {
	list, err := c.Nodes(ctx)
	replicas := slices.DeleteFunc(list.Nodes, func(n adminapi.Node) bool {
		return n.Role == "primary" || group != "" && strconv.FormatUint(uint64(n.Group), 10) != group
	})
	return completionsOf(replicas, err, func(n adminapi.Node) (string, string) { return n.ID, n.RESPAddr })
}

// replicasOf completes NODE in "group set-primary GROUP NODE".
func replicasOf(ctx context.Context, c *adminapi.Client, args []string) ([]cobra.Completion, error) {
	return replicaIDs(ctx, c, args[0])
}

// groupsOrReplicas completes the first argument of group set-primary, which is a group or a node.
func groupsOrReplicas(ctx context.Context, c *adminapi.Client, args []string) ([]cobra.Completion, error) {
	replicas, err := replicaIDs(ctx, c, "")
	if err != nil {
		return nil, err
	}
	groups, err := groupIDs(ctx, c, args)
	return append(replicas, groups...), err
}

func metadataNodeIDs(ctx context.Context, c *adminapi.Client, _ []string) ([]cobra.Completion, error) {
	cluster, err := c.Cluster(ctx)
	return completionsOf(cluster.MetadataNodes(), err, func(n adminapi.Voter) (string, string) { return n.ID, n.ClusterAddr })
}
