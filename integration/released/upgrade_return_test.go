package released

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// Until the format version is raised, every node can return to the earlier release, with all that the current program has stored.
func TestUpgradeAndReturn(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	forEachWayBack(t, upgradeAndReturn)
}

func upgradeAndReturn(t *testing.T, r release) {
	old := r.build(t)
	m := newMixed(t, old, r.format)
	meta := m.meta[0]
	upgraded := slices.Concat(m.meta[:2], m.data)
	for _, p := range upgraded {
		m.upgrade(p)
	}
	m.lead("meta-0")
	m.waitsFor(meta, "meta-2")

	meta.MustCLI("ns", "update", "tenant", "--durability", "replicated") // At async, killing the primary may lose its last writes.
	m.fill(r)
	wantMetadata := slices.DeleteFunc(metadataOf(t, r, m.meta[2]), changesWithUse)
	wantKeys := keysOf(t, r, m.data[0])

	for i, p := range upgraded {
		if i%2 == 0 {
			p.Kill() // The released program must replay the log.
		} else {
			p.Stop()
		}
		p.Program = old
		p.Restart()
	}
	m.check()
	for _, p := range m.meta[:2] {
		requireLines(t, wantMetadata, metadataOf(t, r, p))
	}
	for _, p := range m.data {
		requireLines(t, wantKeys, keysOf(t, r, p))
	}

	for _, name := range []string{cacheNamespace, shardedNamespace} { // finish creates namespaces with these names.
		meta.MustCLI("ns", "rename", name, name+"-before")
	}
	for _, p := range slices.Concat(m.meta, m.data) {
		m.upgrade(p)
	}
	m.finish(old)
}

// fill stores every kind of record and key that a release knows, and uses the features that store more at later format versions.
func (m *mixed) fill(r release) {
	meta, data := m.meta[0], m.data[0]
	fillMetadata(m.t, r, meta)
	fillKeys(m.t, r, data)
	if r.format < 5 { // Otherwise fillKeys has written it.
		fillExpiringSeries(m.t, data)
	}
	for _, name := range []string{"acme", shardedNamespace} {
		mustDo(data, name, "SCRIPT", "LOAD", "return 1")
	}
	meta.Reshard(shardedNamespace, 2)
	meta.MustCLI("ns", "clone", "acme", "copy")
}

// fillExpiringSeries writes a series whose rule's bucket outlasts its retention. From format version 5 on, such a rule stores more.
func fillExpiringSeries(t *testing.T, p *cluster.Process) {
	t.Helper()
	client := p.Redis(secretOf("acme"))
	do := func(args ...any) { cluster.Must(t, client.Do(t.Context(), args...).Err()) }
	do("TS.CREATE", "hourly", "RETENTION", 3_600_000, "CHUNK_SIZE", 64, "ENCODING", "UNCOMPRESSED")
	do("TS.CREATE", "daily")
	do("TS.CREATERULE", "hourly", "daily", "AGGREGATION", "sum", 86_400_000)
	for minute := range 200 {
		do("TS.ADD", "hourly", minute*60_000, 1)
	}
	do("TS.ADD", "hourly", 199*60_000-1000, 1)
}

// changesWithUse reports whether a line of metadataOf has a figure that isn't stored, or that mixed.check changes.
func changesWithUse(line string) bool {
	name, _, _ := strings.Cut(line, " = ")
	return slices.Contains([]string{".connections", ".last_used_at", ".total"}, path.Ext(name))
}

func requireLines(t *testing.T, want, got []string) {
	t.Helper()
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("gone: %s", line)
		}
	}
}
