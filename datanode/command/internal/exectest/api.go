package exectest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// KeysBench is a namespace that a test fills through a session, and reads through requests of the admin API.
type KeysBench struct {
	*testing.T
	Bench  *commandtest.Bench
	Token  string // The id of the caller's token.
	Do     func(args ...string) string
	Passed atomic.Int64 // How far the clock has advanced, in nanoseconds.
}

// Fill creates n strings whose names are prefix and a number. options are further arguments of SET.
func (b *KeysBench) Fill(prefix string, n int, options ...string) {
	b.Do(append([]string{"EVAL", "for i = 1, ARGV[2] do redis.call('SET', ARGV[1] .. i, 'v', unpack(ARGV, 3)) end", "0", prefix, fmt.Sprint(n)}, options...)...)
}

// Serve sends a request of the admin API for namespace A, with the caller's token.
func (b *KeysBench) Serve(op atollpb.AccessOp, r *atollpb.AccessRequest) *atollpb.AccessResponse {
	r.Op, r.NamespaceId, r.TokenId, r.MayWrite = op, commandtest.AID, b.Token, op == atollpb.AccessOp_ACCESS_OP_DELETE_KEYS
	return b.Bench.Executor.ServeAPIRequest(b.Context(), r, nil)
}

// List pages to the end, and returns the sorted names. That of a folder is followed by a slash.
func (b *KeysBench) List(r *atollpb.AccessRequest) (names []string, pages int) {
	b.Helper()
	for ; pages == 0 || r.After != ""; pages++ {
		page := ResultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, r)
		if n := len(page.Keys) + len(page.Folders); n > 50 || pages > 100 {
			b.Fatalf("page %d has %d rows", pages, n)
		}
		for _, key := range page.Keys {
			names = append(names, adminapi.Unescape(key.Name.Text))
		}
		for _, folder := range page.Folders {
			names = append(names, adminapi.Unescape(folder.Text)+"/")
		}
		r.After = page.Next
	}
	slices.Sort(names)
	return names, pages
}

func (b *KeysBench) WantList(r *atollpb.AccessRequest, wantPages int, want ...string) {
	b.Helper()
	if got, pages := b.List(r); !slices.Equal(got, want) || pages != wantPages {
		b.Errorf("%v: got %.200q in %d pages, want %q in %d", r, got, pages, want, wantPages)
	}
}

func (b *KeysBench) Value(key string) adminapi.KeyValue {
	b.Helper()
	return ResultOf[adminapi.KeyValue](b, atollpb.AccessOp_ACCESS_OP_GET_KEY, &atollpb.AccessRequest{Subject: []byte(key)})
}

// UseRules makes the caller a token with the given rules.
func (b *KeysBench) UseRules(rules string) {
	b.Token = "t-app"
	SetRules(b, b.Bench, rules)
}

func (b *KeysBench) WantForbidden(op atollpb.AccessOp, subject, text string) {
	b.Helper()
	if got := b.Serve(op, &atollpb.AccessRequest{Subject: []byte(subject)}); got.ProblemCode != adminapi.CodeForbidden || !strings.Contains(strings.ToUpper(got.Problem), strings.ToUpper(text)) {
		b.Errorf("%v of %q: got %v, want a refusal with %q", op, subject, got, text)
	}
}

func NewKeysBench(t *testing.T) *KeysBench {
	b, start := &KeysBench{T: t, Token: "t-admin"}, time.Now()
	b.Bench = commandtest.NewClocked(t, func() time.Time { return start.Add(time.Duration(b.Passed.Load())) })
	s := b.Bench.Session(t, commandtest.AWriteSecret)
	b.Do = func(args ...string) string {
		t.Helper()
		reply := b.Bench.Do(t, s, args...)
		if reply[0] == '-' {
			t.Fatalf("%.100q: %s", args, reply)
		}
		return reply
	}
	return b
}

// ResultOf serves a request, which must succeed, and decodes its result.
func ResultOf[T any](b *KeysBench, op atollpb.AccessOp, r *atollpb.AccessRequest) (result T) {
	b.Helper()
	got := b.Serve(op, r)
	if err := json.Unmarshal(got.Result, &result); err != nil {
		b.Fatalf("%v: %v", r, got)
	}
	return result
}
