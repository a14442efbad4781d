package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// applyStep holds the changes that make one namespace match the manifest.
type applyStep struct {
	Action  string   `json:"action"` // create, update or delete
	Name    string   `json:"name"`
	Changes []string `json:"changes,omitempty"`

	create   *adminapi.CreateNamespace
	update   *adminapi.UpdateNamespace // If create is set too, this has the settings that a create request can't carry.
	tokens   []tokenStep
	revision uint64 // The namespace's revision when the plan was made, sent as If-Match.

	terminal map[string]string // The lines of Changes as shown on a terminal, where that differs from piped output.
	result   *stepResult
}

// addChangef adds a line to the step's list of changes.
func (s *applyStep) addChangef(format string, args ...any) {
	s.Changes = append(s.Changes, fmt.Sprintf(format, args...))
}

// stepResult is the outcome of an applyStep.
type stepResult struct {
	Applied bool                    `json:"applied"`          // all of its changes were made
	Tokens  []adminapi.CreatedToken `json:"tokens,omitempty"` // the created tokens, with their secrets if those were generated
}

type applyFlags struct {
	file                         string
	yes, dryRun, prune, exitCode bool
}

func nsApply(p *cli.Program) *cobra.Command {
	var f applyFlags
	c := untimedAdminCommand(p, "apply -f FILE", "Create and update namespaces to match a file, after showing the difference", cobra.NoArgs, []string{"wait"},
		func(ctx context.Context, a *adminCall, _ []string) error {
			if f.exitCode && !f.dryRun {
				return errors.New("--exit-code needs --dry-run")
			}
			steps, err := a.planApply(ctx, f)
			if err != nil {
				return err
			}
			err = a.executeSteps(ctx, f, steps)
			if a.StructuredOutput() { // Print even after an error, since the new tokens' secrets are shown nowhere else.
				err = errors.Join(err, a.print(stepRecords(steps), nil))
			}
			return err
		})
	c.Long = c.Short + `.

  namespaces:
  - name: acme
    durability: local   # async, local, replicated or durable
    labels: {env: prod, team: web}
    limits: {keys: 1000000, bytes: 10GiB:8GiB, connections: 100}   # HARD or HARD:SOFT
    eviction: noeviction   # as Redis' maxmemory-policy; any other policy needs a hard limit on bytes or keys
    notify-events: Ex   # as Redis' notify-keyspace-events
    ignore-select: false   # true: SELECT changes nothing, as in Kvrocks
    cluster-mode: false    # true: clients see a Redis Cluster with one shard
    group: 1            # or group-selector: {disk: nvme}; places a new namespace, and must match an existing one
    read-only: false
    suspended: false
    tokens:
    - label: web        # created with a new secret if it doesn't exist; atoll ns list -o yaml also prints ids and hashes
      role: read-only
      expires-at: never # or ttl: 90d
    - label: legacy
      secret-env: ACME_SECRET   # or secret-file: PATH, relative to FILE; allow-short: true permits a short secret

atoll ns list -o yaml prints such a file. It may be JSON, have several documents, and define anchors under keys that
begin with x-. Keys may use _ in place of -, and values have the same formats as flags. If FILE is a directory, its
.yaml, .yml and .json files are read as one file.

Settings that the file omits are left unchanged. Labels and limits, if given, replace all of the namespace's labels and
limits. Missing tokens are created. A token with a hash from this cluster gets its old secret, unless it was revoked;
any other token gets a new secret, which is printed only once. --prune deletes the namespaces that are not in the file
(their data is retained for delete-grace), and revokes the tokens that are not in a namespace's list, if it has one.

If a namespace changes after the difference was shown, it is left alone and the command fails. Completed steps are not
rolled back: run the command again to continue. --timeout applies to each request.

With -o json or yaml, one document is printed at the end, even after a failure. It lists each step, whether it was
applied, and the tokens that it created. A secret from secret-env or secret-file is never printed.`
	c.Flags().StringVarP(&f.file, "file", "f", "", "the YAML or JSON file, or a directory of them; - reads stdin")
	c.Flags().BoolVarP(&f.yes, "yes", "y", false, "skip the confirmation prompt")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "show the difference and change nothing")
	c.Flags().BoolVar(&f.exitCode, "exit-code", false, "with --dry-run: exit with 6 if there is a difference, and with 0 if there is none")
	c.Flags().BoolVar(&f.prune, "prune", false, "delete the namespaces that are not in the file, except the default one, and revoke the tokens that are not in its token lists")
	if err := c.MarkFlagRequired("file"); err != nil {
		panic(err) // The flag is defined above.
	}
	return c
}

// planApply reads the file and compares it with the cluster.
func (a *adminCall) planApply(ctx context.Context, f applyFlags) ([]applyStep, error) {
	want, err := readManifest(f.file, a.Stdin)
	if err != nil {
		return nil, err
	}
	if f.prune && want.Namespaces == nil {
		return nil, fmt.Errorf("%s has no list of namespaces, so --prune would delete them all: write namespaces: [] if you mean that", f.file)
	}
	if err := want.loadSecrets(a.Environ); err != nil {
		return nil, err
	}
	have, err := a.listNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.checkOwners(ctx, want, have); err != nil {
		return nil, err
	}
	existing, err := a.loadClusterTokens(ctx, want, have, f.prune)
	if err != nil {
		return nil, err
	}
	if err := a.checkSecrets(ctx, want, existing); err != nil {
		return nil, err
	}
	steps, err := diffNamespaces(want, have, existing)
	if err != nil {
		return nil, err
	}
	for i := range steps {
		steps[i].result = &stepResult{}
	}
	return steps, a.noteDeletedNamespaces(ctx, steps)
}

// executeSteps shows the steps, checks them, asks for confirmation, and applies them.
func (a *adminCall) executeSteps(ctx context.Context, f applyFlags, steps []applyStep) error {
	if !a.StructuredOutput() {
		if err := writeSteps(a.Stdout, steps, cli.IsTerminal(a.Stdout)); err != nil {
			return err
		}
	}
	if err := a.dryRun(ctx, steps); err != nil || len(steps) == 0 {
		return err
	}
	if f.exitCode {
		return cli.ErrDiffers
	}
	if f.dryRun {
		return nil
	}
	if !f.yes {
		in := a.Terminal()
		if f.file == "-" || in == nil {
			return errors.New("nothing was changed: pass --yes, since there is no terminal to confirm on")
		}
		if a.StructuredOutput() { // stdout is reserved for the document
			if err := writeSteps(a.Stderr, steps, true); err != nil {
				return err
			}
		}
		if err := a.Confirm(in, "Apply this?"); err != nil {
			return err
		}
	}
	return a.apply(ctx, steps)
}

// diffNamespaces returns the steps that make the cluster match the manifest, in file order, with deletions last.
func diffNamespaces(want manifest, have []adminapi.Namespace, existing clusterTokens) ([]applyStep, error) {
	byName := map[string]adminapi.Namespace{}
	for _, n := range have {
		byName[n.Name] = n
	}
	steps := []applyStep{}
	for _, d := range want.Namespaces {
		n, ok := byName[d.Name]
		delete(byName, d.Name)
		s := d.createStep()
		if ok {
			s = d.updateStep(n)
		}
		if err := d.addTokenSteps(&s, existing); err != nil {
			return nil, fmt.Errorf("%s: namespace %q: %w", d.location, d.Name, err)
		}
		if !ok || len(s.Changes) > 0 {
			steps = append(steps, s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if existing.prune && !strings.HasPrefix(name, "__") {
			steps = append(steps, applyStep{Action: "delete", Name: name, revision: byName[name].ModifiedRevision})
		}
	}
	return steps, nil
}

// noteDeletedNamespaces adds a note to each create step that reuses the name of a deleted namespace which can still be
// undeleted. A user who reverts the manifest in git probably wants the old data back.
func (a *adminCall) noteDeletedNamespaces(ctx context.Context, steps []applyStep) error {
	if !slices.ContainsFunc(steps, func(s applyStep) bool { return s.create != nil }) {
		return nil
	}
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	deleted, err := a.client.DeletedNamespaces(ctx)
	if err != nil {
		return fmt.Errorf("list the deleted namespaces: %w", err)
	}
	made := map[string]int{}
	for i, s := range steps {
		if s.create != nil {
			made[s.Name] = i
		}
	}
	for _, n := range deleted {
		if i, ok := made[n.Name]; ok && n.PurgeAt != nil {
			steps[i].addChangef("it starts empty: the data of the deleted namespace with this name is kept until %s; to get that data back, run atoll ns undelete %d instead",
				n.PurgeAt.Format(time.DateTime), n.ID)
		}
	}
	return nil
}

// createStep returns the step that creates the namespace.
func (d namespaceSpec) createStep() applyStep {
	in := &adminapi.CreateNamespace{Name: d.Name, Durability: d.Durability}
	blank := adminapi.Namespace{Name: d.Name, Durability: "default"}
	s := d.updateStep(blank)
	if d.Labels != nil {
		in.Labels = *d.Labels
	}
	if s.update != nil {
		in.Eviction = s.update.Eviction
	}
	in.GroupSelector = d.GroupSelector
	in.IgnoreSelect = d.IgnoreSelect != nil && *d.IgnoreSelect
	in.ClusterMode = d.ClusterMode != nil && *d.ClusterMode
	if d.Group != nil {
		in.Group = *d.Group
		s.addChangef("group: %d", in.Group)
	}
	if d.Limits != nil {
		in.Limits = map[string]adminapi.SetLimit{}
		for name, limit := range *d.Limits {
			if limit != (limitSpec{}) {
				in.Limits[name] = adminapi.SetLimit(limit)
			}
		}
	}
	step := applyStep{Action: "create", Name: d.Name, Changes: s.Changes, terminal: s.terminal, create: in}
	if s.update != nil && (s.update.Suspended != nil || s.update.ReadOnly != nil || s.update.NotifyEvents != nil) {
		step.update = &adminapi.UpdateNamespace{Suspended: s.update.Suspended, ReadOnly: s.update.ReadOnly, NotifyEvents: s.update.NotifyEvents}
	}
	return step
}

// updateStep returns the step that updates an existing namespace to match the spec.
func (d namespaceSpec) updateStep(n adminapi.Namespace) applyStep {
	s := applyStep{Action: "update", Name: d.Name, update: &adminapi.UpdateNamespace{}, revision: n.ModifiedRevision}
	if d.Durability != "" && d.Durability != n.Durability {
		s.update.Durability = d.Durability
		s.addChangef("durability: %s -> %s", n.Durability, d.Durability)
	}
	if d.Labels != nil {
		s.update.Labels = map[string]*string{}
		for _, key := range slices.Sorted(maps.Keys(*d.Labels)) {
			value := (*d.Labels)[key]
			if was, ok := n.Labels[key]; !ok || was != value {
				s.update.Labels[key] = &value
				s.addChangef("label %s: %q -> %q", key, was, value)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
			if _, ok := (*d.Labels)[key]; !ok {
				s.update.Labels[key] = nil
				s.addChangef("label %s: %q -> none", key, n.Labels[key])
			}
		}
	}
	if d.Limits != nil {
		d.changeLimits(n, &s)
	}
	if was := cmp.Or(n.Eviction, adminapi.NoEviction); d.Eviction != "" && !strings.EqualFold(d.Eviction, was) {
		s.update.Eviction = d.Eviction
		s.addChangef("eviction: %s -> %s", was, d.Eviction)
	}
	if d.Suspended != nil && *d.Suspended != (n.State == adminapi.StateSuspended) {
		s.update.Suspended = d.Suspended
		s.addChangef("suspended: %t -> %t", !*d.Suspended, *d.Suspended)
	}
	if d.ReadOnly != nil && *d.ReadOnly != n.ReadOnly {
		s.update.ReadOnly = d.ReadOnly
		s.addChangef("read-only: %t -> %t", n.ReadOnly, *d.ReadOnly)
	}
	if d.Notify != nil && !sameEvents(*d.Notify, n.NotifyEvents) {
		s.update.NotifyEvents = d.Notify
		s.addChangef("notify-events: %q -> %q", n.NotifyEvents, *d.Notify)
	}
	if d.IgnoreSelect != nil && *d.IgnoreSelect != n.IgnoreSelect {
		s.update.IgnoreSelect = d.IgnoreSelect
		s.addChangef("ignore-select: %t -> %t", n.IgnoreSelect, *d.IgnoreSelect)
	}
	if d.ClusterMode != nil && *d.ClusterMode != n.ClusterMode {
		s.update.ClusterMode = d.ClusterMode
		s.addChangef("cluster-mode: %t -> %t", n.ClusterMode, *d.ClusterMode)
	}
	if d.GroupSelector != nil && !maps.Equal(d.GroupSelector, n.GroupSelector) {
		s.update.GroupSelector = &d.GroupSelector
		s.addChangef("group-selector: %s -> %s", cmp.Or(labelsText(n.GroupSelector), "none"), cmp.Or(labelsText(d.GroupSelector), "none"))
	}
	if len(s.Changes) == 0 {
		s.update = nil
	}
	return s
}

// sameEvents reports whether two notify-events strings select the same events. An invalid string equals nothing.
func sameEvents(a, b string) bool {
	x, errX := keyevent.Parse(a)
	y, errY := keyevent.Parse(b)
	return errX == nil && errY == nil && x == y
}

func (d namespaceSpec) changeLimits(n adminapi.Namespace, s *applyStep) {
	s.update.Limits, s.terminal = map[string]*adminapi.SetLimit{}, map[string]string{}
	set := func(name string, to *adminapi.SetLimit, is adminapi.Limit) {
		was, becomes := describeLimit(name, n.Limits[name]), describeLimit(name, is)
		line := cli.JoinCells("limit ", name, ": ", was, " -> ", becomes)
		s.update.Limits[name], s.Changes, s.terminal[line.Piped] = to, append(s.Changes, line.Piped), line.Terminal
		if was.Terminal == becomes.Terminal { // rounding hides the change
			delete(s.terminal, line.Piped)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(*d.Limits)) {
		limit := adminapi.SetLimit((*d.Limits)[name])
		is := adminapi.Limit{Soft: limit.Soft, Hard: limit.Hard}
		was, ok := n.Limits[name]
		if is == (adminapi.Limit{}) { // Two zero bounds mean no limit.
			continue
		}
		if !ok || was != is {
			set(name, &limit, is)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Limits)) {
		if is, ok := (*d.Limits)[name]; !ok || is.Soft == 0 && is.Hard == 0 {
			set(name, nil, adminapi.Limit{})
		}
	}
}

// stepRecord is a step as -o json prints it.
type stepRecord struct {
	applyStep
	stepResult
}

func stepRecords(steps []applyStep) []stepRecord {
	records := make([]stepRecord, len(steps))
	for i, s := range steps {
		records[i] = stepRecord{s, *s.result}
	}
	return records
}

func writeSteps(w io.Writer, steps []applyStep, terminal bool) error {
	if len(steps) == 0 {
		_, err := fmt.Fprintln(w, "nothing to do")
		return err
	}
	for _, s := range steps {
		sign := map[string]string{"create": "+", "update": "~", "delete": "-"}[s.Action]
		if _, err := fmt.Fprintf(cli.EscapeWriter{W: w}, "%s %s %s\n", sign, s.Action, s.Name); err != nil {
			return err
		}
		for _, c := range s.Changes {
			if terminal {
				c = cmp.Or(s.terminal[c], c)
			}
			if _, err := fmt.Fprintf(cli.EscapeWriter{W: w}, "    %s\n", c); err != nil {
				return err
			}
		}
	}
	return nil
}
