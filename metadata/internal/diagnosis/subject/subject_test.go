package subject

import "testing"

// Releases send these texts, so they must not change.
func TestRoundTrip(t *testing.T) {
	covered := map[Kind]bool{}
	for text, ref := range map[string]Ref{
		"":                         Cluster(),
		"node data-2":              DataNode("data-2"),
		"node 7":                   DataNode("7"),
		"metadata node node":       MetadataNode("node"),
		"region east":              Region("east"),
		"group 1":                  Group(1),
		"namespace shard":          Namespace("shard"),
		"namespace shard shard 12": Shard("shard", 12),
		"backups":                  Backups(),
		"backups of group 3":       GroupBackups(3),
	} {
		covered[ref.Kind] = true
		if got := ref.String(); got != text {
			t.Errorf("%#v is shown as %q, want %q", ref, got, text)
		}
		if got := Parse(text); got != ref {
			t.Errorf("%q is parsed as %#v, want %#v", text, got, ref)
		}
	}
	for kind := KindDataNode; (Ref{Kind: kind}).String() != ""; kind++ {
		if !covered[kind] {
			t.Errorf("kind %d has no case", kind)
		}
	}
}

func TestParseOtherText(t *testing.T) {
	for _, text := range []string{"node", "group x", "namespace a shard", "namespace a b", "zone a"} {
		if got := Parse(text); got != (Ref{}) {
			t.Errorf("%q is parsed as %#v", text, got)
		}
	}
}
