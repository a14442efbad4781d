package exporter

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// dbKey is a key in a database of the namespace.
type dbKey struct {
	db  int
	key string
}

func (k dbKey) ledgerField() string { return strconv.Itoa(k.db) + " " + k.key }

// entry is what a ledger records about a key that didn't arrive unchanged. Its texts are the kinds of the report.
type entry struct {
	Omitted   string   `json:"omitted,omitempty"` // Why the whole key is missing.
	Lost      []string `json:"lost,omitempty"`    // The parts that are missing.
	Converted string   `json:"converted,omitempty"`
	Rules     []rule   `json:"rules,omitempty"` // To be created at the end.
	// NeedsLeaveOut means that a run without Config.LeaveOut has recorded the losses.
	NeedsLeaveOut bool `json:"needs_leave_out,omitempty"`
}

func (e entry) isEmpty() bool { return len(e.losses()) == 0 && e.Converted == "" && len(e.Rules) == 0 }

func (e entry) losses() []string {
	if e.Omitted != "" {
		return []string{e.Omitted}
	}
	return e.Lost
}

func (e *entry) lose(part string) {
	if !slices.Contains(e.Lost, part) {
		e.Lost = append(e.Lost, part)
	}
}

func (e entry) addTo(report importer.Report, key string) importer.Report {
	for _, kind := range e.losses() {
		report = report.With(importer.LeftOut, kind, key)
	}
	if e.Converted != "" {
		report = report.With(importer.Converted, e.Converted, key)
	}
	return report
}

// updateLedger records the outcome of writes, and forgets the earlier outcome of their keys.
func (n *node) updateLedger(ctx context.Context, writes []*write) error {
	var commands []command
	var intact []string
	for _, w := range writes {
		if !w.entry.isEmpty() {
			text, _ := json.Marshal(w.entry) // Strings and integers can't fail.
			commands = append(commands, n.atHome("HSET", n.ledgerKey, w.ledgerField(), string(text)))
		} else if n.hasLedger {
			intact = append(intact, w.ledgerField())
		}
	}
	n.hasLedger = n.hasLedger || len(commands) > 0
	if len(intact) > 0 {
		commands = append(commands, command{n.home, append([]string{"HDEL", n.ledgerKey}, intact...)})
	}
	return n.doAll(ctx, commands...)
}

// scanLedger calls visit with pages of the ledger. visit may use the node.
func (n *node) scanLedger(ctx context.Context, visit func(page []write) error) error {
	for cursor, more := "0", n.hasLedger; more; more = cursor != "0" {
		reply, err := n.do(ctx, "HSCAN", n.ledgerKey, cursor, "COUNT", strconv.Itoa(pageKeys))
		if err != nil {
			return err
		}
		var items []string
		if cursor, items, err = scan.Page(reply); err != nil {
			return n.explain("HSCAN", err)
		}
		var page []write
		for pair := range slices.Chunk(items, 2) {
			number, key, _ := strings.Cut(pair[0], " ")
			db, err := strconv.Atoi(number)
			w := write{dbKey: dbKey{db, key}}
			if err != nil || db < 0 || db >= databasesMax || json.Unmarshal([]byte(pair[len(pair)-1]), &w.entry) != nil {
				return fmt.Errorf("the key %s at the target is damaged: delete %s there, and repeat the command", n.ledgerKey, n.stateKey)
			}
			page = append(page, w)
		}
		if err := visit(page); err != nil {
			return err
		}
	}
	return nil
}

func allEntries(entry) bool      { return true }
func needsLeaveOut(e entry) bool { return e.NeedsLeaveOut }

// readLedgers adds up the selected entries of all ledgers.
func (t *target) readLedgers(ctx context.Context, selected func(entry) bool) (report importer.Report, err error) {
	for _, n := range t.nodes {
		err := n.scanLedger(ctx, func(page []write) error {
			for _, w := range page {
				if selected(w.entry) {
					report = w.entry.addTo(report, w.key)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return report, nil
}

// visitRetryKeys calls visit with the keys that were left out without Config.LeaveOut. A new run copies them again, since the target may
// take them now.
func (t *target) visitRetryKeys(ctx context.Context, visit func(db int, keys []string) error) error {
	for _, n := range t.nodes {
		err := n.scanLedger(ctx, func(page []write) (err error) {
			var keys [databasesMax][]string
			for _, w := range page {
				if w.entry.NeedsLeaveOut {
					keys[w.db] = append(keys[w.db], w.key)
				}
			}
			for db := 0; db < databasesMax && err == nil; db++ {
				if len(keys[db]) > 0 {
					err = visit(db, keys[db])
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readReport adds up the ledgers and the evictions.
func (t *target) readReport(ctx context.Context) (importer.Report, error) {
	report, err := t.readLedgers(ctx, allEntries)
	if err != nil {
		return nil, err
	}
	evicted := int64(0)
	for _, n := range t.nodes {
		evicted += n.state.Evicted
	}
	if evicted > 0 {
		report = append(report, importer.Note{Outcome: importer.LeftOut, Kind: "key that the target has evicted", Count: evicted})
	}
	return report, nil
}

// Keys implements follow.Target. It includes the keys of the ledgers, so that pruning also forgets the omissions of deleted keys.
func (t *target) Keys(ctx context.Context, db int, visit func(keys []string) error) error {
	if err := t.flush(ctx); err != nil {
		return err
	}
	for _, n := range t.nodes {
		err := n.scanLedger(ctx, func(page []write) error {
			var keys []string
			for _, w := range page {
				if w.db == db {
					keys = append(keys, w.key)
				}
			}
			if len(keys) == 0 {
				return nil
			}
			return visit(keys)
		})
		if to := t.server.routes[db]; err == nil && to != nowhere {
			err = n.scanKeys(ctx, to, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
