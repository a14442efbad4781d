package adminapi

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/audit"
)

// AuditList is one page of audit records, oldest first.
type AuditList struct {
	Revision uint64         `json:"revision"`
	Records  []audit.Record `json:"records"`
	Next     uint64         `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; absent on the last page"`

	TokenLabels    map[string]string `json:"token_labels,omitempty" doc:"the latest labels of the tokens that are actors in these records, by token id"`
	NamespaceNames map[string]string `json:"namespace_names,omitempty" doc:"the present names of the namespaces that these records mention, by id; absent for those that have been purged"`

	AuditGaps
}

// AuditGaps says why a list of audit records may lack some that match its filter.
type AuditGaps struct {
	Earlier       bool       `json:"earlier,omitempty" doc:"the parameter last has left out earlier records that match, or dropped ones that may"`
	DroppedBefore *time.Time `json:"dropped_before,omitempty" doc:"the time of the oldest record that the cluster still has; present only if records that it has dropped could have been in this list"`
	Abridged      []uint64   `json:"abridged,omitempty" doc:"the revisions of up to 100 records that may concern the namespace, but had too many changes to list them all"`
}

// Warning describes the gaps that no other request can fill, or returns "" if there are none.
func (g AuditGaps) Warning() string {
	var reasons []string
	if g.DroppedBefore != nil {
		reasons = append(reasons, "the cluster no longer has the audit records from before "+g.DroppedBefore.UTC().Format(time.RFC3339)+", and some of them may match")
	}
	if len(g.Abridged) > 0 {
		reasons = append(reasons, fmt.Sprintf("the records of the revisions %v list only some of their changes, and may concern the namespace too", g.Abridged))
	}
	return strings.Join(reasons, "; ")
}

// LabelledRecord is an audit record with the labels of the tokens that it mentions. Labels can change, so the record's
// hash doesn't cover them.
type LabelledRecord struct {
	audit.Record
	TokenLabels map[string]string `json:"token_labels,omitempty" doc:"the latest labels of the tokens that are actors in this record, by token id; not covered by hash"`
}

// Label adds token labels to an audit record. It labels the actor, and the tokens named in token_id fields, which occur
// in records of FLUSHALL and FLUSHDB. labelOf must return "" for a token without a known label.
func Label(r audit.Record, labelOf func(tokenID string) string) LabelledRecord {
	actor, _ := SplitActor(r.Actor)
	ids := []string{actor}
	for _, c := range r.Changes {
		if c.Field == "token_id" {
			ids = append(ids, c.After)
		}
	}
	out := LabelledRecord{Record: r, TokenLabels: map[string]string{}}
	for _, id := range ids {
		if label := labelOf(id); label != "" {
			out.TokenLabels[id] = label
		}
	}
	return out
}

// NamespaceIDOf returns the id of the namespace that a change in an audit record mentions, or "".
func NamespaceIDOf(c audit.FieldChange) string {
	switch {
	case c.Record == "namespace" || c.Record == "restore":
		return c.ID
	case c.Field == "namespace_id":
		return cmp.Or(c.After, c.Before)
	}
	return ""
}

// StateChange is the effect of one or more changes on the metadata. It contains the complete new version of each
// changed record.
type StateChange struct {
	FromRevision      uint64      `json:"from_revision" doc:"the change applies to a state whose revision is at least this and less than revision"`
	Revision          uint64      `json:"revision" doc:"revision of the state after the change"`
	Namespaces        []Namespace `json:"namespaces,omitempty" doc:"namespaces that were added or changed"`
	RemovedNamespaces []uint64    `json:"removed_namespaces,omitempty" doc:"ids of namespaces that were deleted, or deleted and purged on all nodes"`
	Tokens            []Token     `json:"tokens,omitempty" doc:"tokens that were added or changed"`
	RemovedTokens     []string    `json:"removed_tokens,omitempty" doc:"ids of removed tokens"`
	Nodes             []Node      `json:"nodes,omitempty" doc:"nodes that were registered or changed, without their reports"`
	RemovedNodes      []string    `json:"removed_nodes,omitempty" doc:"ids of removed nodes"`
	Groups            []Group     `json:"groups,omitempty" doc:"groups that were added or changed"`
	RemovedGroups     []uint32    `json:"removed_groups,omitempty" doc:"ids of removed groups"`
}

// Reset ends an event stream whose position the server no longer retains. The client must list the records again and
// resume after the list's revision.
type Reset struct {
	Revision uint64 `json:"revision" doc:"revision of the state on the responding node"`
}

// Heartbeat is sent on an idle event stream.
type Heartbeat struct {
	Revision uint64 `json:"revision" doc:"revision of the state on the responding node"`
}

// AuditFilter selects audit records. An empty field matches all records.
type AuditFilter struct {
	After     uint64 // Only records after this revision.
	Namespace string // The namespace's name, or its ID if it was deleted.
	Actor     string // A token's ID or label, or a node's ID.
	Last      int    // Only this many of the newest records; 0 means all.
	Before    uint64 // Only records before this revision. Together with Last, it pages backwards.
	Action    string // The kind of change, such as create-namespace.

	Since, Until time.Time // Only records made at or after Since, and before Until.

	// AsOwner uses the operation that a namespace's owners may call too. Namespace must then be a name.
	AsOwner bool
}

// Audit returns the audit records that match a filter, oldest first.
func (c *Client) Audit(ctx context.Context, f AuditFilter) ([]audit.Record, error) {
	list, err := c.AuditWithTokenLabels(ctx, f)
	var records []audit.Record
	for i := range list {
		records = append(records, list[i].Record)
	}
	return records, err
}

// AuditWithTokenLabels is Audit with the labels of tokens.
func (c *Client) AuditWithTokenLabels(ctx context.Context, f AuditFilter) ([]LabelledRecord, error) {
	all, _, err := c.AuditWithGaps(ctx, f)
	return all, err
}

// AuditWithGaps is AuditWithTokenLabels, and also says what the list may lack.
func (c *Client) AuditWithGaps(ctx context.Context, f AuditFilter) ([]LabelledRecord, AuditGaps, error) {
	all := []LabelledRecord{}
	var gaps AuditGaps
	for {
		page, err := c.AuditPage(ctx, f)
		if err != nil {
			return nil, gaps, err
		}
		if len(all) == 0 {
			gaps = page.AuditGaps
		}
		gaps.DroppedBefore = cmp.Or(page.DroppedBefore, gaps.DroppedBefore) // Records may be dropped between two pages.
		for _, r := range page.Records {
			all = append(all, Label(r, func(id string) string { return page.TokenLabels[id] }))
		}
		if page.Next == 0 {
			return all, gaps, nil
		}
		f.After = page.Next
	}
}

// AuditPage returns the first page of the audit records that match a filter.
func (c *Client) AuditPage(ctx context.Context, f AuditFilter) (AuditList, error) {
	q := withoutEmpty(map[string]string{
		"limit": strconv.Itoa(pageLen), "after": numeral(f.After), "before": numeral(f.Before), "last": numeral(uint64(f.Last)),
		"namespace": f.Namespace, "actor": f.Actor, "action": f.Action, "since": timestamp(f.Since), "until": timestamp(f.Until),
	})
	if f.AsOwner {
		q.Del("namespace")
		return call[AuditList](ctx, c, http.MethodGet, namespace(f.Namespace).withSuffix("/audit?"+q.Encode()), nil)
	}
	return call[AuditList](ctx, c, http.MethodGet, at("/v1/audit?"+q.Encode()), nil)
}

func timestamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}

func numeral(n uint64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10)
}

// ErrReset means that the server no longer retains the changes at which an event stream should continue.
var ErrReset = errors.New("the requested changes are no longer available: list the records again, and resume the stream after the list's revision")

// WatchAudit calls f with each audit record after the given revision, or with future records only if after is 0. It runs
// until the context ends, f returns an error, or the stream breaks. ErrReset means that some records were missed.
func (c *Client) WatchAudit(ctx context.Context, after uint64, f func(audit.Record) error) error {
	return c.WatchAuditWithTokenLabels(ctx, after, func(r LabelledRecord) error { return f(r.Record) })
}

// WatchAuditWithTokenLabels is WatchAudit with the labels of tokens.
func (c *Client) WatchAuditWithTokenLabels(ctx context.Context, after uint64, f func(LabelledRecord) error) error {
	return stream(ctx, c, "/v1/events", after, "audit", "the record of a change", f)
}

// WatchChanges calls f with each change of the metadata after the given revision, until the context ends, f returns an error,
// or the stream breaks.
func (c *Client) WatchChanges(ctx context.Context, after uint64, f func(StateChange) error) error {
	return stream(ctx, c, "/v1/watch", after, "change", "a change", f)
}

// stream reads server-sent events and calls f with the decoded data of each event that has the given name. what
// describes that data in errors.
func stream[T any](ctx context.Context, c *Client, path string, after uint64, name, what string, f func(T) error) error {
	if after > 0 {
		path += "?after=" + numeral(after)
	}
	resp, err := c.openStream(ctx, path, "text/event-stream, application/problem+json")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, replyBytesMax)
	event := ""
	for lines.Scan() {
		field, value, _ := strings.Cut(lines.Text(), ": ")
		switch {
		case field == "event":
			event = value
		case field == "data" && event == "reset":
			return ErrReset
		case field == "data" && event == name:
			var data T
			if err := json.Unmarshal([]byte(value), &data); err != nil {
				return fmt.Errorf("decode %s: %w", what, err)
			}
			if err := f(data); err != nil {
				return err
			}
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read the stream: %w", err)
	}
	return io.ErrUnexpectedEOF
}
