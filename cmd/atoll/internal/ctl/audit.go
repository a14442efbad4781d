package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/admin/audittext"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

// AuditCommand builds the "atoll audit" command.
func AuditCommand(p *cli.Program) *cobra.Command {
	return cli.Group("audit", "Inspect the audit log of metadata changes", auditList(p), auditFollow(p), auditVerify(p))
}

func auditList(p *cli.Program) *cobra.Command {
	var filter adminapi.AuditFilter
	var c *cobra.Command
	c = adminCommand(p, "list", "List audit records, oldest first", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, gaps, err := a.visibleAudit(ctx, &filter)
		if err != nil {
			return err
		}
		t := &cli.Table{Header: []string{"REVISION", "TIME", "ACTOR", "FROM", "ACTION", "CHANGES"}}
		for i := range list {
			r := &list[i]
			t.Add(r.Revision, r.At, cli.Cell{Piped: r.Actor, Terminal: actorText(r, r.Actor)}, r.Source, r.Action, cli.Cell{Piped: changesText(&r.Record), Terminal: terminalChanges(r)})
		}
		if err := a.print(list, t); err != nil {
			return err
		}
		gaps.Earlier = gaps.Earlier && !c.Flags().Changed("last")
		return a.reportAuditGaps(filter, gaps)
	})
	c.Long = c.Short + `.

The cluster keeps the last 10,000 records. The exit code is 5 if a filter could have matched records that it no longer has.
An owner sees the records of its own namespace. On a terminal, internal fields such as revisions are left out.`
	c.Flags().IntVar(&filter.Last, "last", 50, "show only the newest N records, 1 to 10000; 0 shows all")
	config.SetBounds(c.Flags(), "last", "0", "10000")
	c.Flags().Uint64Var(&filter.After, "after", 0, "only records after this revision")
	c.Flags().Uint64Var(&filter.Before, "before", 0, "only records before this revision")
	c.Flags().StringVar(&filter.Action, "action", "", "only records with this action, such as delete-namespace, or access-data for an admin's access to a tenant's keys")
	c.Flags().StringVar(&filter.Namespace, "namespace", "", "only records of this namespace and its tokens: a name, or the id of a deleted namespace")
	c.Flags().StringVar(&filter.Actor, "actor", "", "only records made by this token, node or person: an id, a token's label, or user:NAME")
	for _, bound := range []struct {
		flag, help string
		to         *time.Time
	}{{"since", "at or after this `time`: " + units.TimeFormats, &filter.Since}, {"until", "before this `time`, in a form of --since", &filter.Until}} {
		c.Flags().Func(bound.flag, "only records made "+bound.help, func(text string) (err error) {
			*bound.to, err = units.ParseTime(text, time.Now())
			return err
		})
	}
	return c
}

// visibleAudit reads the cluster's audit log or, if the caller may not, that of its namespace. It then narrows filter to the namespace.
func (a *adminCall) visibleAudit(ctx context.Context, filter *adminapi.AuditFilter) ([]adminapi.LabelledRecord, adminapi.AuditGaps, error) {
	list, gaps, err := a.client.AuditWithGaps(ctx, *filter)
	if !cli.HasCode(err, adminapi.CodeForbidden) {
		return list, gaps, err
	}
	if filter.Namespace == "" {
		caller, callerErr := a.client.Caller(ctx, "")
		if callerErr != nil || caller.Person != nil {
			return nil, gaps, fmt.Errorf("%w; as the owner of a namespace, name it with --namespace", err)
		}
		filter.Namespace = caller.Token.Namespace
	}
	filter.AsOwner = true
	return a.client.AuditWithGaps(ctx, *filter)
}

// reportAuditGaps says what a filtered list leaves out, and returns an error if no other list can show that.
func (a *adminCall) reportAuditGaps(filter adminapi.AuditFilter, gaps adminapi.AuditGaps) error {
	if filter == (adminapi.AuditFilter{Last: filter.Last}) { // Without a filter, the list itself shows where it begins.
		return nil
	}
	if gaps.Earlier {
		fmt.Fprintf(a.Stderr, "atoll: these are only the newest %d records that match: --last 0 shows all\n", filter.Last)
	}
	warning := gaps.Warning()
	if warning == "" {
		return nil
	}
	if filter.Actor != "" && !filter.AsOwner {
		warning += "; atoll access show lists a person's tokens of any age"
	}
	return fmt.Errorf("%w: %s", cli.ErrIncomplete, warning)
}

// changesText summarizes a record's changes in one line. The JSON output has all of them.
func changesText(r *audit.Record) string {
	const most = 4
	if text, ok := countedText(r, func(id string) string { return id }); ok {
		return text
	}
	var parts []string
	for i, stored := range r.Changes {
		if i == most {
			parts = append(parts, fmt.Sprintf("and %d more", uint64(len(r.Changes)-most)+r.Omitted))
			break
		}
		c := audittext.ForScripts(stored)
		parts = append(parts, fmt.Sprintf("%s %s %s: %q to %q", c.Record, c.ID, c.Field, c.Before, c.After))
	}
	if len(r.Changes) <= most && r.Omitted > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", r.Omitted))
	}
	return strings.Join(parts, "; ")
}

// countedText describes an audit record about events, such as rejected connections, flushes or an access to data. ok is
// false for a record about changed fields. The callback token formats a token id.
func countedText(r *audit.Record, token func(id string) string) (text string, ok bool) {
	switch r.Action {
	case "record-refusals":
		return countsText(r, token, "", "node node_id", "as role", "from source"), true
	case "record-flushes":
		return countsText(r, token, "flush of namespace ", "by token_id", "from source"), true
	case "record-written-back":
		return countsText(r, token, "lost write back in namespace ", "from node_id"), true
	case "access-data":
		if len(r.Changes) == 1 {
			return r.Changes[0].After + " in namespace " + r.Changes[0].ID, true
		}
	}
	return "", false
}

// countsText formats each count of a record as "N x <of><id>", followed by its fields. Each element of words is a label
// and a field name, such as "from source".
func countsText(r *audit.Record, token func(string) string, of string, words ...string) string {
	var reasons []string
	fields := map[string]map[string]string{}
	for _, c := range r.Changes {
		if fields[c.ID] == nil {
			reasons, fields[c.ID] = append(reasons, c.ID), map[string]string{}
		}
		fields[c.ID][c.Field] = c.After
		if c.Field == "token_id" {
			fields[c.ID][c.Field] = token(c.After)
		}
	}
	for i, reason := range reasons {
		f := fields[reason]
		var text strings.Builder
		text.WriteString(f["count"] + " x " + of + reason)
		for _, w := range words {
			if word, field, _ := strings.Cut(w, " "); f[field] != "" {
				text.WriteString(" " + word + " " + f[field])
			}
		}
		reasons[i] = text.String()
	}
	return strings.Join(reasons, "; ")
}

func auditFollow(p *cli.Program) *cobra.Command {
	var after uint64
	c := untimedAdminCommand(p, "follow", "Print audit records as they are written, until interrupted", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		err := a.client.WatchAuditWithTokenLabels(ctx, after, func(r adminapi.LabelledRecord) error {
			if a.Text("output") == "json" {
				return json.NewEncoder(cli.EscapeWriter{W: a.Stdout}).Encode(r)
			}
			if a.StructuredOutput() {
				return a.print(r, nil)
			}
			from := ""
			if r.Source != "" {
				from = " from " + r.Source
			}
			line := cli.JoinCells(r.At, " ", r.Revision, " ", r.Action, " by ", cli.Cell{Piped: r.Actor, Terminal: actorText(&r, r.Actor)}, from, ": ", cli.Cell{Piped: changesText(&r.Record), Terminal: terminalChanges(&r)})
			text := line.Piped
			if cli.IsTerminal(a.Stdout) {
				text = line.Terminal
			}
			_, err := fmt.Fprintln(a.Stdout, cli.Escape(text))
			return err
		})
		if ctx.Err() != nil {
			return nil // An interrupt is the normal way to stop.
		}
		return err
	})
	c.Flags().Uint64Var(&after, "after", 0, "start with the first record after this revision; 0 shows only new records")
	return c
}

func auditVerify(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "verify", "Check that no audit record was modified or removed", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.Audit(ctx, adminapi.AuditFilter{})
		if err != nil {
			return err
		}
		if len(list) == 0 {
			return errors.New("the audit log has no records to verify")
		}
		if i := audit.Verify(list); i >= 0 {
			return fmt.Errorf("the record of revision %d was changed, or an earlier record was removed: compare with another node's audit log, and with saved output of audit follow", list[i].Revision)
		}
		last := list[len(list)-1]
		t := cli.Row([]string{"RECORDS", "FIRST", "LAST", "HASH"}, len(list), list[0].Revision, last.Revision, last.Hash)
		return a.print(map[string]any{"records": len(list), "first": list[0].Revision, "last": last.Revision, "hash": last.Hash}, t)
	})
	c.Long = c.Short + `.

Each record's hash covers the previous record, and the last 10,000 records are retained. To detect later tampering,
store the last hash elsewhere, or keep the output of audit follow -o json.`
	return c
}
