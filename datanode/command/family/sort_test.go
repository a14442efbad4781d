package family_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestSortTakesTheNamespaceWhereItMust: SORT locks the whole namespace only if it reads keys that its arguments don't name.
func TestSortTakesTheNamespaceWhereItMust(t *testing.T) {
	specs := map[string]family.Spec{}
	for _, s := range command.All() {
		specs[s.Name] = s
	}
	for line, want := range map[string]bool{
		"k": false, "k ALPHA DESC LIMIT 0 10 STORE t": false, "k BY nosort": false, "k GET #": false, "k GET nothing": false, "k STORE by* GET x*": true, "k BY w_*": true, "k BY nosort GET w_*->f": true,
		"k BY w_* BY nosort": false, "k STORE BY LIMIT w_* 1": false, "k LIMIT BY w_*": false, "k BY w_* x": false,
	} {
		args := [][]byte{[]byte("sort")}
		for w := range strings.FieldsSeq(line) {
			args = append(args, []byte(w))
		}
		for _, name := range []string{"sort", "sort_ro"} {
			if got := specs[name].More(args)&family.FlagExclusive != 0; got != want {
				t.Errorf("%s %s: exclusive %v", name, line, got)
			}
		}
	}
}

// TestSortSeesOneMoment: SORT reads a point-in-time state. Two weights that concurrent writers always set together never differ.
func TestSortSeesOneMoment(t *testing.T) {
	b := commandtest.New(t)
	reader := b.Session(t, commandtest.AReadSecret)
	first := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, first, "RPUSH l a b", ":2", "MSET w_a 0 w_b 0", "+OK")
	var writers sync.WaitGroup
	for range 2 {
		s := b.Session(t, commandtest.AWriteSecret)
		writers.Go(func() {
			for i := range 300 {
				b.Do(t, s, "MSET", "w_a", fmt.Sprint(i), "w_b", fmt.Sprint(i))
			}
		})
	}
	for range 300 {
		got := exectest.Bulks(b.Do(t, reader, "SORT_RO", "l", "BY", "nosort", "GET", "w_*"))
		if len(got) != 2 || got[0] != got[1] {
			t.Fatalf("the weights are %q", got)
		}
	}
	writers.Wait()
}

// TestSortWithinALimit: the stored result counts against the limits, including the values that GET fetches.
func TestSortWithinALimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "RPUSH l a b c", ":3", "SET v_a "+strings.Repeat("x", 4000), "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(6000)})
	exectest.Expect(t, b, s, "SORT l ALPHA GET v_* STORE t", "-LIMIT bytes", "SORT l ALPHA GET v_*", "*3", "SORT l ALPHA STORE t", ":3", "SORT l BY nosort GET # STORE t", ":3")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	exectest.Expect(t, b, s, "SORT l ALPHA STORE n", "-LIMIT keys", "SORT l ALPHA STORE t", ":3", "SORT none STORE t", ":0")
}

// TestSortOfMany: SORT with LIMIT returns the same elements as that range of a full sort, although it may hold fewer in memory.
func TestSortOfMany(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	args := []string{"RPUSH", "l"}
	for i := range 5000 {
		args = append(args, fmt.Sprint((i*7919)%5000))
	}
	b.Do(t, s, args...)
	for _, order := range []string{"ASC", "DESC"} {
		b.Do(t, s, "SORT", "l", order, "STORE", "all")
		for _, offset := range []string{"0", "10", "4990"} {
			some := b.Do(t, s, "SORT", "l", order, "LIMIT", offset, "7")
			b.Do(t, s, "SORT", "l", order, "LIMIT", offset, "7", "STORE", "some")
			for _, got := range []string{some, b.Do(t, s, "LRANGE", "some", "0", "-1")} {
				if want := b.Do(t, s, "SORT", "all", "BY", "nosort", "LIMIT", offset, "7"); got != want || strings.Count(got, "$") != 7 {
					t.Errorf("%s from %s: %q, want %q", order, offset, got, want)
				}
			}
		}
	}
}

// FuzzSortOptions checks that, for any arguments, key extraction and execution agree on whether SORT has a STORE destination.
func FuzzSortOptions(f *testing.F) {
	for _, line := range []string{"k BY w_*->f GET # GET x* LIMIT 1 2 STORE t ALPHA DESC", "k BY *", "k GET *->", "k STORE", "k LIMIT -1 -1", "k BY a\x00*", "k GET #\x00"} {
		f.Add(line)
	}
	var sort family.Spec
	for _, s := range command.All() {
		if s.Name == "sort" {
			sort = s
		}
	}
	b := commandtest.New(f)
	s := b.Session(f, commandtest.AWriteSecret)
	f.Fuzz(func(t *testing.T, line string) {
		words := append([]string{"SORT"}, strings.Split(line, " ")...)
		args := make([][]byte, len(words))
		for i, w := range words {
			args[i] = []byte(w)
		}
		keys := sort.Keys.Positions(args, nil)
		if len(keys) < 1 || len(keys) > 2 || keys[len(keys)-1] >= len(args) {
			t.Fatalf("keys at %v", keys)
		}
		b.Do(t, s, "DEL", words[keys[0]], words[keys[len(keys)-1]])
		b.Do(t, s, "RPUSH", words[keys[0]], "2", "1")
		got := b.Do(t, s, words...)
		if stored := strings.HasPrefix(got, ":"); stored != (len(keys) == 2) && !strings.HasPrefix(got, "-") {
			t.Fatalf("%q answers %q", words, got)
		}
	})
}

// TestSortInATransaction: EXEC locks the whole namespace if one of its commands needs that.
func TestSortInATransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Pipeline(t, s, []string{"RPUSH", "l", "a", "b"}, []string{"MSET", "w_a", "2", "w_b", "1"}, []string{"PFADD", "h", "x"})
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SORT", "l", "BY", "w_*", "STORE", "t"}, []string{"PFCOUNT", "h"}, []string{"LRANGE", "t", "0", "-1"}, []string{"EXEC"})
	if !strings.HasSuffix(got, "*3\r\n:2\r\n:1\r\n*2\r\n$1\r\nb\r\n$1\r\na\r\n") {
		t.Errorf("%q", got)
	}
	if h := exectest.BulkOf(b.Do(t, s, "GET", "h")); h[15]&0x80 != 0 {
		t.Error("the count isn't noted")
	}
}
