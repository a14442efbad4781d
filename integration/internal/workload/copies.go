package workload

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// The checks in this file compare the results of recovery tools with the data that the tenant's last Check has found.

// logPrecision is the precision of the times in a log.
const logPrecision = time.Millisecond

// Copy is a namespace that has a tenant's data as it was at some time between From and To.
type Copy struct {
	What     string // How it was made.
	Token    string
	From, To time.Time

	// MayHaveLostWrites is set if the copy was made while a write could still be lost.
	MayHaveLostWrites bool
}

// has reports whether a write has taken effect in the data.
func (s state) has(o operation) bool {
	if o.key != "" {
		return strings.Contains(s.registers[o.key], o.id)
	}
	return s.count(o) > 0
}

// CheckCopy requires that a copy has exactly those writes up to its time that the tenant has kept.
func (t *Tenant) CheckCopy(c Copy, e Endpoint, limit time.Duration) []Violation {
	var copied state
	err := Within(limit, func() (err error) {
		copied, err = readState(e, c.Token, limit)
		return err
	})
	if err != nil {
		return []Violation{{Restore, fmt.Sprintf("read %s: %v", c.What, err)}}
	}
	found := history{operations: t.operations}.checkCopy(c, copied, t.checked)
	if copied.fixedDigest != t.fixedDigest {
		found.addf(Restore, "%s has the fixed data %s instead of %s", c.What, copied.fixedDigest, t.fixedDigest)
	}
	return found
}

func (h history) checkCopy(c Copy, copied, kept state) (found violations) {
	for _, o := range h.operations {
		if !o.isWrite() {
			continue
		}
		before := o.outcome == acknowledged && o.end.Before(c.From.Add(-logPrecision))
		after := o.call.After(c.To.Add(logPrecision))
		switch {
		case before && kept.has(o) && !copied.has(o):
			found.addf(Restore, "%s lacks %v", c.What, o)
		case after && copied.has(o):
			found.addf(Restore, "%s has the later write %v", c.What, o)
		case copied.has(o) && !kept.has(o) && !c.MayHaveLostWrites:
			found.addf(Restore, "%s has the lost write %v", c.What, o)
		}
	}
	for _, v := range slices.Concat(h.checkOrigins(copied.ledger), h.checkBalances(copied.ledger)) {
		found.addf(Restore, "%s: %s", c.What, v.Text)
	}
	return found
}

// LostKeys returns the ids of the lost writes that were acknowledged since a time, and whose keys no client has written again.
func (t *Tenant) LostKeys(since time.Time) (ids []string) {
	for _, o := range t.operations {
		ownKey := o.action == setOnce || o.action == setAndWait
		if ownKey && o.isAcknowledgedWrite() && o.call.After(since) && !t.checked.has(o) {
			ids = append(ids, o.id)
		}
	}
	return ids
}

// ReadOwnKeys returns the ids of the writes with a key of their own that a namespace has. It may have any part of a tenant's data.
func ReadOwnKeys(e Endpoint, token string, limit time.Duration) (ids []string, _ error) {
	s := state{registers: map[string]string{}, ledger: ledger{once: map[string]string{}}}
	err := Within(limit, func() error {
		c, err := connect(e, token, limit)
		if err != nil {
			return err
		}
		defer c.close()
		return s.readStrings(c)
	})
	for id, value := range s.once {
		if value == id {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// CheckLostRestore requires that the writes with the given ids, which are from LostKeys, are back, and that no kept write is gone. It also
// reports whether the data has changed at all.
func (t *Tenant) CheckLostRestore(ids []string, e Endpoint, limit time.Duration) (changed bool, _ []Violation) {
	var found violations
	now, err := t.agreedState([]Endpoint{e}, limit)
	if err != nil {
		found.addf(Restore, "%v", err)
		return false, found
	}
	for _, id := range ids {
		if now.once[id] != id {
			found.addf(Restore, "lost restore has not brought back %s", id)
		}
	}
	for _, o := range t.operations {
		if o.isWrite() && t.checked.has(o) && !now.has(o) {
			found.addf(Restore, "lost restore has overwritten %v", o)
		}
	}
	return !reflect.DeepEqual(now, t.checked), found
}

// CheckUnchanged requires that all endpoints have the data that the last Check has found.
func (t *Tenant) CheckUnchanged(what string, endpoints []Endpoint, limit time.Duration) []Violation {
	now, err := t.agreedState(endpoints, limit)
	if err == nil && !reflect.DeepEqual(now, t.checked) {
		err = fmt.Errorf("%s has\n%+v\ninstead of\n%+v", t.Name, now, t.checked)
	}
	if err != nil {
		return []Violation{{Restore, fmt.Sprintf("after %s: %v", what, err)}}
	}
	return nil
}
