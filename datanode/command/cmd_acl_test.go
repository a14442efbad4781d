package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ACL CAT lists the categories of Redis 8, in its order, except those of the types that Atoll doesn't have.
func TestACLCategories(t *testing.T) {
	var got []string
	for _, category := range exectest.Answer(t, exectest.NewMemoryServer(t, datatype.DefaultLimits), "ACL", "CAT").List {
		got = append(got, category.Text)
	}
	want := strings.Fields("keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow blocking " +
		"dangerous connection transaction scripting bloom json")
	for _, m := range keytype.Modules() {
		if m.Group != "bloom" && m.Group != "json" {
			want = append(want, m.Group)
		}
	}
	want = append(want, "search")
	if !slices.Equal(got, want) {
		t.Errorf("ACL CAT lists %q, want %q", got, want)
	}
}

func TestACLShowsTokens(t *testing.T) {
	b := commandtest.New(t)
	admin, s, own := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.DefaultSecret)
	const ro = "user t-a-ro on ~* &* -@all +@read +@pubsub -publish -spublish +@connection +@transaction"
	const rw = "user t-a-rw on ~* &* -@all +@read +@write +@pubsub +@connection +@transaction"
	exectest.Play(t, b, s, []exectest.Exchange{
		{"ACL WHOAMI", "$6\r\nt-a-ro\r\n"},
		{"ACL USERS", "*2\r\n$6\r\nt-a-ro\r\n$6\r\nt-a-rw\r\n"},
		{"ACL GETUSER t-b-rw", "$-1\r\n"}, {"ACL GETUSER t-a-rw", "*12\r\n$5\r\nflags\r\n*1\r\n$2\r\non\r\n…"},
		{"ACL DRYRUN t-a-ro get k", "+OK\r\n"}, {"ACL DRYRUN t-a-ro ssubscribe k", "+OK\r\n"}, {"ACL DRYRUN t-a-ro get", "-ERR wrong number of arguments for 'get' command\r\n"},
		{"ACL DRYRUN t-a-ro nosuch k", "-ERR Command 'nosuch' not found\r\n"}, {"ACL DRYRUN t-b-rw get k", "-ERR User 't-b-rw' not found\r\n"},
		{"ACL SETUSER x on", "-ERR ACL can't change users: Atoll's users are tokens, which you create and revoke with `atoll token` or the admin API\r\n"},
		{"ACL DELUSER x", "-ERR ACL can't change users…"}, {"ACL SAVE", "-ERR Atoll has no ACL file…"}, {"ACL GENPASS 5", "$2\r\n…"}, {"ACL GENPASS", "$64\r\n…"},
	})
	if got, want := b.Do(t, s, "ACL", "LIST"), fmt.Sprintf("*2\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(ro), ro, len(rw), rw); got != want {
		t.Errorf("LIST is %q, want %q", got, want)
	}
	for name, line := range map[string][]string{"set": {"set", "k", "v"}, "client|pause": {"client", "pause", "1"}, "slowlog|reset": {"slowlog", "reset"},
		"publish": {"publish", "c", "m"}, "spublish": {"spublish", "c", "m"}} {
		if got := b.Do(t, s, append([]string{"ACL", "DRYRUN", "t-a-ro"}, line...)...); !strings.Contains(got, "User t-a-ro has no permissions to run the '"+name+"' command") {
			t.Errorf("DRYRUN is %q", got)
		}
	}
	if got := b.Do(t, own, "ACL", "LIST"); strings.Contains(got, "t-admin") {
		t.Errorf("a tenant sees an admin's token: %q", got)
	}
	if got := b.Do(t, admin, "ACL", "LIST"); !strings.Contains(got, "user t-admin on ~* &* +@all") {
		t.Errorf("an admin sees %q", got)
	}
	const viewerSecret, operatorSecret = "a-viewer", "an-operator"
	frame := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
	frame.Tokens = append(frame.Tokens, commandtest.Token("t-viewer", commandtest.DefaultID, viewerSecret, atollpb.Role_ROLE_VIEWER),
		commandtest.Token("t-operator", commandtest.DefaultID, operatorSecret, atollpb.Role_ROLE_OPERATOR))
	if b.InstallView(t, frame).Token("t-operator") == nil {
		t.Fatal("the view with the new tokens was not installed")
	}
	// Viewer and operator tokens are only for the admin API. AUTH doesn't accept them.
	exectest.Play(t, b, admin, []exectest.Exchange{{"AUTH " + viewerSecret, "-WRONGPASS…"}, {"AUTH " + operatorSecret, "-WRONGPASS…"},
		{"ACL USERS", "*3\r\n$7\r\ndefault\r\n$7\r\nt-admin\r\n$9\r\nt-default\r\n"},
		{"ACL GETUSER t-viewer", "$-1\r\n"}, {"ACL DRYRUN t-operator get k", "-ERR User 't-operator' not found\r\n"}})
	if got := b.Do(t, s, "ACL", "CAT", "admin"); !strings.Contains(got, "$7\r\nmonitor\r\n") || strings.Contains(got, "$3\r\nget\r\n") {
		t.Errorf("CAT admin is %q", got)
	}
}
