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
	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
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
			err = a.confirmAndApplySteps(ctx, f, steps)
			if a.StructuredOutput() { // Print even after an error, since the new tokens' secrets are shown nowhere else.
				err = errors.Join(err, a.print(stepRecords(steps), nil))
			}
			return err
		})
	c.Long = c.Short + `.

  namespaces:
  - name: acme
` + sampleSettings() + `    tokens:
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

// sampleSettings returns the lines of the settings in the help's sample file.
func sampleSettings() string {
	var lines strings.Builder
	for s := range setting.InOrder(setting.Others, "read-only", "suspended") {
		if s.Sample != "" {
			fmt.Fprintf(&lines, "    %s: %s\n", s.Name, s.Sample)
		}
	}
	return lines.String()
}

// planApply reads the file and compares it with the cluster.
func (a *adminCall) planApply(ctx context.Context, f applyFlags) ([]applyStep, error) {
	want, err := readManifest(f.file, a.Stdin)
	if err != nil {
		return nil, err
	}
	if f.prune && (want.Namespaces == nil || want.nullListFile != "") {
		return nil, fmt.Errorf("%s has no list of namespaces, so --prune would delete them all: write namespaces: [] if you mean that", cmp.Or(want.nullListFile, f.file))
	}
	if err := want.loadSecrets(a.Environ); err != nil {
		return nil, err
	}
	have, err := a.listNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range have {
		namepin.Set(ctx, n.Name, n.ID)
	}
	if err := a.checkOwnerGroups(ctx, want, have); err != nil {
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
	if err := a.overrideDefaultLimits(ctx, steps); err != nil {
		return nil, err
	}
	for i := range steps {
		steps[i].result = &stepResult{}
	}
	return steps, a.annotateReusedNames(ctx, steps)
}

// confirmAndApplySteps shows the steps, checks them, asks for confirmation, and applies them.
func (a *adminCall) confirmAndApplySteps(ctx context.Context, f applyFlags, steps []applyStep) error {
	if !a.StructuredOutput() {
		if err := writeSteps(a.Stdout, steps, cli.IsTerminal(a.Stdout)); err != nil {
			return err
		}
	}
	if err := a.dryRunSteps(ctx, steps); err != nil || len(steps) == 0 {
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
	return a.applySteps(ctx, steps)
}

// overrideDefaultLimits keeps the cluster's default limits from the new namespaces whose limits the file lists.
// The next run would remove them anyway.
func (a *adminCall) overrideDefaultLimits(ctx context.Context, steps []applyStep) error {
	var lists []map[string]adminapi.SetLimit
	for _, step := range steps {
		if step.create != nil && step.create.Limits != nil {
			lists = append(lists, step.create.Limits)
		}
	}
	if len(lists) == 0 {
		return nil
	}
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	cluster, err := a.client.Cluster(ctx)
	if err != nil {
		return err
	}
	for _, limits := range lists {
		for name := range cluster.DefaultLimits {
			if _, listed := limits[name]; !listed {
				limits[name] = adminapi.SetLimit{}
			}
		}
	}
	return nil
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

// annotateReusedNames adds a note to each create step that reuses the name of a deleted namespace which can still be
// undeleted. A user who reverts the manifest in git probably wants the old data back.
func (a *adminCall) annotateReusedNames(ctx context.Context, steps []applyStep) error {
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
