package admin

import (
	"maps"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// While a node runs an earlier release, a change that it can't read is refused, even as a dry run. The refusal names
// the nodes.
func TestUpgradePending(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		w.waitsFor = []control.Behind{{NodeID: "m2"}, {NodeID: "n1", Format: 1}, {NodeID: "m2", Format: 1}}
		on, ctx := true, t.Context()
		_, err := w.client.UpdateCluster(ctx, adminapi.UpdateCluster{RequireToken: &on})
		_, suspended := w.client.UpdateNamespace(ctx, raftfsm.DefaultNamespace, adminapi.UpdateNamespace{Suspended: &on})
		_, tried := w.client.UpdateNamespace(ctx, raftfsm.DefaultNamespace, adminapi.UpdateNamespace{Suspended: &on}, adminapi.DryRun())
		_, switched := w.client.SwitchRegion(ctx, "west")
		for what, err := range map[string]error{"a setting": err, "a region switch": switched, "a suspension": suspended, "a dry run": tried} {
			if codeOf(err) != adminapi.CodeUpgradePending || !strings.HasSuffix(err.Error(), "it waits for m2, n1") {
				t.Errorf("%s: %v", what, err)
			}
		}

		w = newWorld(t)
		out, err := w.client.UpdateCluster(ctx, adminapi.UpdateCluster{RequireToken: &on})
		if err != nil || !out.Cluster.RequireToken || out.Revision == 0 {
			t.Errorf("%+v, %v", out, err)
		}
		if out, err := w.client.UpdateCluster(ctx, adminapi.UpdateCluster{}); err != nil || !out.Cluster.RequireToken {
			t.Errorf("a change of nothing: %+v, %v", out, err)
		}
	})
}

// A namespace gets the requested durability, or else the cluster's default. Levels that an earlier release doesn't know
// are refused.
func TestDurability(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorldOf(t, 1), t.Context()
		if _, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "a", Durability: "durable"}); codeOf(err) != adminapi.CodeUpgradePending {
			t.Errorf("in a cluster of format version 1: %v", err)
		}
		w = newWorld(t)
		if out, err := w.client.UpdateCluster(ctx, adminapi.UpdateCluster{DefaultDurability: "durable"}); err != nil || out.Cluster.DefaultDurability != "durable" {
			t.Errorf("%+v, %v", out, err)
		}
		for given, want := range map[string]string{"": "durable", "async": "async", "local": "local", "replicated": "replicated"} {
			out, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "with-" + given, Durability: given})
			if err != nil || out.Namespace.Durability != want {
				t.Errorf("%q gives %q, %v", given, out.Namespace.Durability, err)
			}
		}
		if out, err := w.client.UpdateNamespace(ctx, "with-async", adminapi.UpdateNamespace{Durability: "replicated"}); err != nil || out.Namespace.Durability != "replicated" {
			t.Errorf("%+v, %v", out, err)
		}
	})
}

// A new namespace gets each default limit that it doesn't set or remove itself. Existing namespaces keep their limits.
func TestDefaultLimits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		type changes = map[string]*adminapi.SetLimit
		type limits = map[string]adminapi.Limit
		ctx := t.Context()
		w := newWorldOf(t, 4)
		update := func(c changes) error {
			_, err := w.client.UpdateCluster(ctx, adminapi.UpdateCluster{DefaultLimits: &c})
			return err
		}
		defaults := changes{"keys": {Hard: 10}, "connections": {Soft: 1, Hard: 2}}
		if err := update(defaults); codeOf(err) != adminapi.CodeUpgradePending {
			t.Errorf("in a cluster of format version 4: %v", err)
		}
		w = newWorld(t)
		if err := update(defaults); err != nil {
			t.Fatal(err)
		}
		for _, bad := range []changes{{"size": {Hard: 1}}, {"keys": {Soft: 2, Hard: 1}}} {
			if err := update(bad); codeOf(err) != adminapi.CodeInvalid {
				t.Errorf("%v: %v", bad, err)
			}
		}
		cases := map[string]struct {
			given map[string]adminapi.SetLimit
			want  limits
		}{
			"plain":     {nil, limits{"keys": {Hard: 10}, "connections": {Soft: 1, Hard: 2}}},
			"own":       {map[string]adminapi.SetLimit{"connections": {Hard: 5}}, limits{"keys": {Hard: 10}, "connections": {Hard: 5}}},
			"unlimited": {map[string]adminapi.SetLimit{"keys": {}, "connections": {}}, nil},
		}
		for name, c := range cases {
			if _, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: name, Limits: c.given}); err != nil {
				t.Fatal(err)
			}
		}
		if err := update(changes{"keys": nil}); err != nil {
			t.Fatal(err)
		}
		if c, err := w.client.Cluster(ctx); err != nil || !maps.Equal(c.DefaultLimits, limits{"connections": {Soft: 1, Hard: 2}}) {
			t.Errorf("the defaults are %v: %v", c.DefaultLimits, err)
		}
		for name, c := range cases {
			if n, err := w.client.Namespace(ctx, name); err != nil || !maps.Equal(n.Limits, c.want) {
				t.Errorf("%s has the limits %v, want %v: %v", name, n.Limits, c.want, err)
			}
		}
	})
}
