package importer

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

// scriptedSource starts a server that answers each command by its whole text or by its name, and knows no others.
func scriptedSource(t *testing.T, replies map[string]string) Address {
	return Address{Network: "tcp", Host: listen(t, func(raw net.Conn) {
		c := NewConn(raw)
		for v, err := c.ReadReply(); err == nil; v, err = c.ReadReply() {
			line := strings.Trim(fmt.Sprintf("%s", v), "[]")
			_, _ = io.WriteString(raw, cmp.Or(replies[line], replies[string(textOf(listOf(v)[0]))], "-ERR unknown command\r\n"))
		}
	})}
}

const unknownIndex = "-Unknown index name\r\n"

func commandOf(line string) Command {
	words := strings.Fields(line)
	return newCommand(0, words[0], words[1:]...)
}

func TestLaterIndexesOfTwoPrimaries(t *testing.T) {
	const vector = " v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC "
	const create = "FT.CREATE i STOPWORDS 2 z a SKIPINITIALSCAN SCHEMA a TAG t TEXT SORTABLE" + vector + "L2"
	const alter = "FT.ALTER i SCHEMA ADD b NUMERIC SORTABLE"
	m, ctx := newMove(t, Address{}), t.Context()
	for second, conflicts := range map[string]bool{
		create: false,
		alter:  false,
		strings.Replace(create, "a TAG", "c TAG", 1):              true,
		strings.Replace(create, "a TAG", "a TEXT", 1):             true,
		strings.Replace(create, "TAG", "TAG CASESENSITIVE", 1):    true,
		strings.Replace(create, "SCHEMA", "PREFIX 1 p SCHEMA", 1): true,
		strings.Replace(create, "z a", "z b", 1):                  true,
		strings.Replace(create, "L2", "IP", 1):                    true,
		create + " c TAG":                                         true,
		alter + " c TAG":                                          true,
		"FT.ALTER i SCHEMA ADD b TAG":                             true,
	} {
		for _, oneBatch := range []bool{false, true} {
			target := m.node.target("live")
			target.sourceRanges, target.Replace = 2, true
			err := cmp.Or(target.Open(ctx), target.Begin(ctx, Hold, "start"), target.Apply(ctx, false, commandOf(create), commandOf(alter)))
			if !oneBatch {
				err = cmp.Or(err, target.Flush(ctx))
			}
			err = cmp.Or(err, target.Apply(ctx, false, commandOf(second)), target.End(ctx))
			target.Close()
			if report := ReportOf([]*Target{target}); err != nil || (report.Count(LeftOut) == 1) != conflicts {
				t.Errorf("%s (in one batch: %v): %v, and the report is %v", second, oneBatch, err, report)
			}
		}
	}
}

func TestIndexThatOnePrimaryDrops(t *testing.T) {
	const nodes = "id 127.0.0.1:1@2 master - 0 0 1 connected 0-16383"
	for listing, want := range map[string][]string{
		verbatimLog("kept"):         nil,
		verbatimLog("kept dropped"): {"dropped only some primaries"},
		"-NOPERM denied\r\n":        {"dropped refuses FT._LIST"},
	} {
		m := newMove(t, scriptedSource(t, map[string]string{"FT._LIST": listing, "FT.INFO": unknownIndex, "CLUSTER": fmt.Sprintf("$%d\r\n%s\r\n", len(nodes), nodes)}))
		shard, ctx := m.live(), t.Context()
		shard.Shard = true
		f := follower{Live: shard, queued: make([][]Command, 1), copying: true}
		err := shard.beginFromScratch(ctx, Hold)
		for _, line := range []string{"FT._CREATEIFNX kept SCHEMA t TAG", "FT._CREATEIFNX dropped SCHEMA t TAG", "FT._DROPINDEXIFX dropped"} {
			words := commandOf(line).Args
			err = cmp.Or(err, f.handleCommand(ctx, nameOf(words), 0, words))
		}
		cluster := Live{Log: slog.New(slog.DiscardHandler), sourceShards: []*Live{shard}}
		if err := cmp.Or(err, cluster.endClusterImport(ctx, "0-16383", shard.Targets())); err != nil {
			t.Fatal(err)
		}
		shard.Routes.close()
		m.report = ReportOf(shard.Targets())
		m.reports(want...)
	}
}

// scriptedPrimary starts a node of a cluster that shows the indexes a and b and the alias x, as the commands leave them. It refuses
// the command named denied.
func scriptedPrimary(t *testing.T, commands []string, denied string) Address {
	const nodes = "id 127.0.0.1:1@2 master - 0 0 1 connected 0-16383"
	model := newMove(t, Address{})
	model.ask(commands...)
	replies := map[string]string{"CLUSTER": fmt.Sprintf("$%d\r\n%s\r\n", len(nodes), nodes), denied: "-NOPERM denied\r\n"}
	for line := range strings.SplitSeq("FT._LIST,FT.INFO a,FT.INFO b,FT.INFO x,FT.ALIASLIST a,FT.ALIASLIST b,FT.ALIASLIST x", ",") {
		if strings.Fields(line)[0] != denied {
			replies[line] = model.ask(line)
		}
	}
	return scriptedSource(t, replies)
}

func TestPrimariesDivergeAfterFirstCopy(t *testing.T) {
	const copied = "FT.CREATE a SCHEMA t TAG,FT.CREATE b SCHEMA t TAG,FT.ALIASADD x a"
	const update, remove, recreate = "FT.ALIASUPDATE x b", "FT.ALIASDEL x", "FT.DROPINDEX b,FT.CREATE b SCHEMA n NUMERIC"
	for _, tt := range []struct {
		first, second, denied string
		want                  []string
	}{
		{update, update, "", nil},
		{update, update, "FT.ALIASLIST", nil},
		{remove, remove, "", nil},
		{recreate, recreate, "", nil},
		{"PING", "FT.ALTER a SCHEMA ADD n NUMERIC", "", nil},
		{"PING", "PING", "FT.INFO", nil},
		{update, "PING", "", []string{"a gives to another index"}},
		{"PING", update, "FT.ALIASLIST", []string{"a gives to another index"}},
		{"PING", update, "FT.INFO", []string{"x refuses FT.INFO"}},
		{"PING", update, "FT._LIST", []string{"x refuses FT._LIST"}},
		{"PING", remove, "", []string{"a only some primaries have removed"}},
		{"PING", remove, "FT.ALIASLIST", []string{"x refuses FT.ALIASLIST"}},
		{"PING", recreate, "", []string{"b conflicts"}},
		{"PING", recreate, "FT.INFO", []string{"b refuses FT.INFO"}},
	} {
		t.Run(tt.first+";"+tt.second+";"+tt.denied, func(t *testing.T) {
			m, ctx := newMove(t, Address{}), t.Context()
			f := follower{Live: m.live(), queued: make([][]Command, 1), copying: true}
			defer f.Routes.close()
			err := f.beginFromScratch(ctx, Hold)
			replay := func(lines string) {
				for line := range strings.SplitSeq(lines, ",") {
					words := commandOf(line).Args
					err = cmp.Or(err, f.handleCommand(ctx, nameOf(words), 0, words))
				}
			}
			replay(copied)
			f.Shard = true
			cluster := Live{Log: slog.New(slog.DiscardHandler)}
			for _, changes := range []string{tt.first, tt.second} {
				f.Source = scriptedPrimary(t, strings.Split(copied+","+changes, ","), tt.denied)
				cluster.sourceShards = append(cluster.sourceShards, &Live{Source: f.Source})
				replay(changes)
			}
			if err := cmp.Or(err, cluster.endClusterImport(ctx, "0-16383", f.Targets())); err != nil {
				t.Fatal(err)
			}
			m.report = ReportOf(f.Targets())
			m.reports(tt.want...)
		})
	}
}

func TestAliasOfTwoIndexes(t *testing.T) {
	var all Indexes
	var leftOut []string
	for _, index := range []string{"a", "b"} {
		m := newMove(t, Address{})
		m.ask("FT.CREATE a SCHEMA t TAG", "FT.CREATE b SCHEMA t TAG", "FT.ALIASADD current "+index)
		if err := all.AddFrom(t.Context(), m.dial(), func(_, name string) { leftOut = append(leftOut, name) }); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(all.find("a").Aliases, all.find("b").Aliases, leftOut); got != "[current] [] [b]" {
		t.Errorf("got %s", got)
	}
}

func TestOptionsThatRedisHides(t *testing.T) {
	info := newMove(t, Address{}).ask("FT.CREATE i SCHEMA t TEXT", "FT.INFO i")
	source := scriptedSource(t, map[string]string{"FT._LIST": verbatimLog("i"), "FT.INFO": info, "INFO": "$0\r\n\r\n"})
	c, err := source.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, leftOut := indexesAt(t, c); len(leftOut) != 1 || !strings.Contains(leftOut[0], "i any TEMPORARY or PHONETIC") {
		t.Errorf("left out: %q", leftOut)
	}
}

func TestSwapAfterRestartIsReported(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	m, ctx := newMove(t, s.addr), t.Context()
	m.interrupt(1)
	earlier := m.node.target("live") // Adds the index that a source with RediSearch would have sent.
	err := earlier.Open(ctx)
	mark, _ := earlier.ResumePoint()
	if err := cmp.Or(err, earlier.ApplyWithResumePoint(ctx, mark, false, commandOf("FT.CREATE i SCHEMA t TAG")), earlier.Flush(ctx)); err != nil {
		t.Fatal(err)
	}
	earlier.Close()
	s.do("SWAPDB 2 3", "SWAPDB 1 0")
	m.finishes(0)
	m.reports("1 SWAPDB")
}
