package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

func (p *program) auditCommand() *cobra.Command {
	return group("audit", "See who changed what of the metadata", p.auditList(), p.auditFollow(), p.auditVerify())
}

func (p *program) auditList() *cobra.Command {
	var filter adminapi.AuditFilter
	c := p.adminCommand("list", "List changes, the newest last", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.LabelledAudit(ctx, filter)
		if err != nil {
			return err
		}
		t := &table{head: []string{"REVISION", "TIME", "ACTOR", "FROM", "ACTION", "CHANGES"}}
		for i := range list {
			r := &list[i]
			t.add(r.Revision, r.At, cell{r.Actor, actorText(r, r.Actor)}, r.Source, r.Action, cell{changesText(&r.Record), terminalChanges(r)})
		}
		return a.print(list, t)
	})
	c.Flags().IntVar(&filter.Last, "last", 50, "only so many, the newest; 1 to 10000, or 0 for all")
	setBounds(c.Flags(), "last", "0", "10000")
	c.Flags().Uint64Var(&filter.After, "after", 0, "only those after this revision")
	c.Flags().StringVar(&filter.Namespace, "namespace", "", "only those of a namespace and its tokens: a name, or the id of a deleted one")
	c.Flags().StringVar(&filter.Actor, "actor", "", "only those by a token or a node: its id, or the token's label")
	return c
}

// changesText is a record's changes in a line. What is longer than a line is in the JSON.
func changesText(r *audit.Record) string {
	const most = 4
	var parts []string
	if text, ok := countedText(r, func(id string) string { return id }); ok {
		return text
	}
	for i, c := range r.Changes {
		if i == most {
			parts = append(parts, fmt.Sprintf("and %d more", uint64(len(r.Changes)-most)+r.Omitted))
			break
		}
		parts = append(parts, fmt.Sprintf("%s %s %s: %q to %q", c.Record, c.ID, c.Field, c.Before, c.After))
	}
	return strings.Join(parts, "; ")
}

// countedText describes a record that counts events, whose fields say little one by one. It names a token by calling token with its id.
func countedText(r *audit.Record, token func(id string) string) (text string, ok bool) {
	switch r.Action {
	case "record-refusals":
		return countsText(r, token, "", "node node_id", "as role", "from source"), true
	case "record-flushes":
		return countsText(r, token, "flush of namespace ", "by token_id", "from source"), true
	case "record-written-back":
		return countsText(r, token, "lost write back in namespace ", "from node_id"), true
	}
	return "", false
}

// countsText is what was counted, by its id; each of the words has the field that it stands before.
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

func (p *program) auditFollow() *cobra.Command {
	var after uint64
	c := p.callingCommand("follow", "Print changes as they happen, until it is interrupted", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		err := a.client.LabelledEvents(ctx, after, func(r adminapi.LabelledRecord) error {
			if a.text("output") == "json" {
				return json.NewEncoder(visible{a.stdout}).Encode(r)
			}
			if a.asRecords() {
				return a.print(r, nil)
			}
			from := ""
			if r.Source != "" {
				from = " from " + r.Source
			}
			line := joined(r.At, " ", r.Revision, " ", r.Action, " by ", cell{r.Actor, actorText(&r, r.Actor)}, from, ": ", cell{changesText(&r.Record), terminalChanges(&r)})
			text := line.piped
			if isTerminal(a.stdout) {
				text = line.terminal
			}
			_, err := fmt.Fprintln(a.stdout, shown(text))
			return err
		})
		if ctx.Err() != nil {
			return nil // as asked
		}
		return err
	})
	c.Flags().Uint64Var(&after, "after", 0, "begin with the first change after this revision; 0: with what is to come")
	return c
}

func (p *program) auditVerify() *cobra.Command {
	c := p.adminCommand("verify", "Check that no record of a change was changed or taken out", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		list, err := a.client.Audit(ctx, adminapi.AuditFilter{})
		if err != nil {
			return err
		}
		if len(list) == 0 {
			return errors.New("there are no records")
		}
		if i := audit.Verify(list); i >= 0 {
			return fmt.Errorf("the record of revision %d was changed, or one before it was taken out: compare with another node's, and with what audit follow has printed", list[i].Revision)
		}
		last := list[len(list)-1]
		t := &table{head: []string{"RECORDS", "FIRST", "LAST", "HASH"}}
		t.add(len(list), list[0].Revision, last.Revision, last.Hash)
		return a.print(map[string]any{"records": len(list), "first": list[0].Revision, "last": last.Revision, "hash": last.Hash}, t)
	})
	c.Long = c.Short + `.

Each record's hash covers the one before it. The last 10,000 are kept: note the hash of the last one elsewhere, or keep
what audit follow -o json prints, and no later change of the past can stay unseen.`
	return c
}
