package exporter

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// nowhere is the route of a database that isn't exported.
const nowhere = -1

// routes holds the target's database for each database of the namespace.
type routes [databasesMax]int

// newRoutes applies Config.Databases. Without it, the databases keep their numbers, as far as the target has them.
func newRoutes(chosen map[int]int, targetDatabases int) (r routes) {
	for db := range r {
		r[db] = nowhere
		if to, mapped := chosen[db]; mapped {
			r[db] = to
		} else if chosen == nil && db < targetDatabases {
			r[db] = db
		}
	}
	return r
}

// all yields each exported database of the namespace, and its number in the target.
func (r *routes) all() iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for from, to := range r {
			if to != nowhere && !yield(from, to) {
				return
			}
		}
	}
}

func (r *routes) targets() (list []int) {
	for _, to := range r.all() {
		list = append(list, to)
	}
	return list
}

// home returns the target's database that holds the export's own keys.
func (r *routes) home() int { return slices.Min(r.targets()) }

// mapping is the stored form of Config.Databases, such as "1=0,2=1", with the target's number first. It is empty for an export of
// all databases.
type mapping string

func mappingOf(chosen map[int]int) mapping {
	var pairs []string
	r := newRoutes(chosen, 0)
	for from, to := range r.all() {
		pairs = append(pairs, fmt.Sprintf("%d=%d", to, from))
	}
	return mapping(strings.Join(pairs, ","))
}

// targets returns the target's databases in ascending order.
func (m mapping) targets() (list []int) {
	if m == "" {
		all := newRoutes(nil, databasesMax)
		return all.targets()
	}
	for pair := range strings.SplitSeq(string(m), ",") {
		var to int
		if _, err := fmt.Sscanf(pair, "%d=", &to); err == nil {
			list = append(list, to)
		}
	}
	slices.Sort(list)
	return list
}

func (m mapping) overlaps(other mapping) bool {
	theirs := other.targets()
	return slices.ContainsFunc(m.targets(), func(db int) bool { return slices.Contains(theirs, db) })
}
