package ctl

import (
	"strings"
	"testing"
)

func TestApplyNeitherReshardsNorMovesShards(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[{"name":"acme","group":1,"shards":[{"group":1},{"group":2}]}]}`))
	for field, want := range map[string]string{
		"shards: 4": "atoll ns reshard acme --shards 4", "shards: 1": "only adds shards", "group: 1": "has a shard in group 2",
		"shards: 0": "between 1 and 256", "shards: -1": "between 1 and 256", "shards: 257": "between 1 and 256",
	} {
		if _, stderr, code := a.cli("namespaces: [{name: acme, "+field+"}]", "ns", "apply", "-y", "-f", "-"); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, %s", field, code, stderr)
		}
	}
	file, _, _ := a.cli("", "ns", "list", "-o", "yaml")
	if stdout, stderr, _ := a.cli(file, "ns", "apply", "-y", "-f", "-"); !strings.Contains(stdout, "nothing to do") {
		t.Errorf("applying the list: %s%s", stdout, stderr)
	}
}

func TestBoundsOfShardsFlag(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	for _, count := range []string{"0", "-1", "257"} {
		if _, stderr, code := a.cli("", "ns", "create", "acme", "--shards="+count); code == 0 || !strings.Contains(stderr, "256") {
			t.Errorf("--shards=%s: exit code %d, %s", count, code, stderr)
		}
	}
}

func TestAssigningChildrenNamesTheCopiesToDrop(t *testing.T) {
	a := newAPI(t, answer(200, `{"children":[{"id":7,"group":1}],"discarded":[3],"drop_at":"2030-01-02T03:04:05Z"}`))
	if stdout, stderr, code := a.cli("", "ns", "assign", "acme", "--children"); code != 0 || !strings.Contains(stderr, "groups [3]") {
		t.Errorf("exit code %d, %s%s", code, stdout, stderr)
	}
}
