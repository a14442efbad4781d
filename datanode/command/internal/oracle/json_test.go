package oracle

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// sortedMembers returns a reply with the members of all objects sorted, in JSON text and in maps.
func sortedMembers(v compare.Value) compare.Value {
	decoder := json.NewDecoder(strings.NewReader(v.Text))
	decoder.UseNumber()
	var tree any
	if v.Kind == '$' && decoder.Decode(&tree) == nil {
		text, _ := json.Marshal(tree)
		v.Text = string(text)
	}
	v.List = slices.Clone(v.List)
	for i := range v.List {
		v.List[i] = sortedMembers(v.List[i])
	}
	if v.Kind == '%' {
		return v.Sorted(2)
	}
	return v
}

// jsonOutcome is what a server has made of one command.
type jsonOutcome struct{ reply, documents compare.Value }

func (o jsonOutcome) String() string { return o.reply.String() + "\nand has " + o.documents.String() }

func (o jsonOutcome) sortedMembers() jsonOutcome {
	return jsonOutcome{sortedMembers(o.reply), sortedMembers(o.documents)}
}

// jsonTrial is one command that two servers have run on the same documents.
type jsonTrial struct {
	name, path  string
	command     []string
	other, ours jsonOutcome
}

// compareJSON runs random commands on Atoll and on another server. known names the reason for a difference, or returns "".
func compareJSON(t *testing.T, other compare.Conn, g jsonGenerator, protocols []string, known func(jsonTrial) string) {
	ours := exectest.NewMemoryServer(t, datatype.LimitsOf(1, 8)) // Documents of more than 32 bytes are in pieces.
	rounds, counts, failures := sizetest.Pick(t, 3000, 60_000), map[string]int{}, 0
	for round := 0; round < rounds && failures < 10; round++ {
		command, document := g.command(), g.pick(g.object(3), g.object(4), g.value(3))
		trial := jsonTrial{name: command[0], path: command[2], command: command}
		if trial.name == "JSON.MGET" {
			trial.path = command[len(command)-1]
		}
		lines := [][]string{
			{"HELLO", g.pick(protocols...)}, {"DEL", "missing"}, {"SET", "s", "1"}, {"JSON.SET", "k", "$", document}, {"JSON.SET", "other", "$", g.object(2)},
			command, {"JSON.MGET", "k", "other", "missing", "$"},
		}
		run := func(c compare.Conn) jsonOutcome {
			replies, err := c.Do(lines...)
			if err != nil {
				t.Fatalf("%q on %s: %v", command, document, err)
			}
			return jsonOutcome{replies[len(lines)-2], replies[len(lines)-1]}
		}
		trial.other, trial.ours = run(other), run(ours)
		reason := "same"
		if trial.other.String() != trial.ours.String() {
			reason = known(trial)
		}
		if counts[reason]++; reason == "" {
			failures++
			t.Errorf("%q on %s and %s\nthe other server replies %s\nAtoll replies %s", command, document, lines[4][3], trial.other, trial.ours)
		}
	}
	t.Log(counts)
	if counts["same"] < rounds*2/3 {
		t.Errorf("only %d of %d commands have the same outcome", counts["same"], rounds)
	}
}

// TestJSONAsRedis compares the replies to random commands, and the documents after them, with those of Redis.
func TestJSONAsRedis(t *testing.T) {
	redis := exectest.RedisWithJSON(t)
	g := jsonGenerator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	compareJSON(t, redis, g, []string{"2", "3"}, func(c jsonTrial) string {
		same := c.other.sortedMembers().String() == c.ours.sortedMembers().String()
		failed, removes, descents := c.other.reply.Kind == '-', c.name == "JSON.DEL" || c.name == "JSON.FORGET", strings.Count(c.path, "..")
		switch {
		case same && (removes || c.name == "JSON.MERGE"):
			return "Redis moves the last member into the place of a removed one"
		case same && c.name == "JSON.GET" && (len(c.command) == 4 || slices.Contains(c.command, "EXPAND")):
			return "Redis replies in the order of a hash table"
		case c.name == "JSON.MSET" && failed && c.ours.reply.Kind == '-' && c.other.documents.String() == c.ours.documents.String():
			return "of a bad path and a bad value, Redis reports the path"
		case (c.name == "JSON.ARRINSERT" || c.name == "JSON.NUMPOWBY") && failed && c.other.reply.String() == c.ours.reply.String():
			return "Redis keeps the changes that it has made before an error"
		case c.name == "JSON.CLEAR" && failed && c.other.reply.Text == "ERR Path does not exist":
			return "Redis fails at a match within a value that it has just cleared"
		case (c.name == "JSON.CLEAR" || c.name == "JSON.MERGE") && c.other.reply.Text == "ERR bad object type":
			return "Redis fails at an element of an array of numbers"
		case c.name == "JSON.MERGE" && descents > 0:
			return "of nested matches, Redis merges into the outer one first"
		case (removes || c.name == "JSON.CLEAR") && descents > 1:
			return "Redis removes a value that matches twice, and then its neighbour"
		}
		return ""
	})
}

// TestJSONAsKvrocks compares the commands and paths that both servers have with a real Kvrocks. Kvrocks sorts the members
// of objects, so the documents are written in that order.
func TestJSONAsKvrocks(t *testing.T) {
	conn, err := net.Dial("tcp", kvrockstest.StartReal(t, kvrockstest.Options{}).Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	g := jsonGenerator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), classic: true}
	compareJSON(t, compare.NewConn(conn), g, []string{"2"}, func(c jsonTrial) string {
		other, ours := c.other.sortedMembers(), c.ours.sortedMembers()
		sameDocuments, sets := other.documents.String() == ours.documents.String(), c.name == "JSON.SET" || c.name == "JSON.MERGE"
		switch {
		case other.String() == ours.String():
			return "Kvrocks sorts members by name"
		case sameDocuments && c.name == "JSON.RESP" && strings.ReplaceAll(other.reply.String(), `.0"`, `"`) == ours.reply.String():
			return "JSON.RESP of Kvrocks gives whole floats a fraction"
		case sameDocuments && len(ours.reply.List) > 1 && other.reply.Sorted(1).String() == ours.reply.Sorted(1).String():
			return "Kvrocks lists the results of a write in another order"
		case c.name == "JSON.DEL" && ours.documents.List[0].Kind == '_':
			return "Kvrocks keeps the key of a document without items"
		case strings.HasPrefix(c.name, "JSON.NUM") && strings.ReplaceAll(other.String(), ".0", "") == strings.ReplaceAll(ours.String(), ".0", ""):
			return "in Kvrocks, a whole result of arithmetic is an integer"
		case sameDocuments && strings.HasPrefix(c.name, "JSON.NUM") && strings.Contains(ours.reply.Text, ","):
			return "Kvrocks lists the results of arithmetic in another order"
		case c.name == "JSON.MERGE" && c.command[3] == "null":
			return "Kvrocks deletes a value into which null is merged"
		case sets && ours.reply.Kind != '+':
			return "without a match, Kvrocks creates parents, replies OK, or has another error"
		case c.name == "JSON.ARRINSERT" && ours.reply.Kind == '-':
			return "Kvrocks replies nil for an index out of bounds"
		case sameDocuments && strings.Contains(c.path, "..") && ours.reply.Kind == ':':
			return "Kvrocks counts the matches within removed values"
		}
		return ""
	})
}

// Random commands have the same outcome on a document in one row and on one in pieces. Afterwards the text is still in
// its stored form, and the counters are exact. A command that fails changes nothing.
func TestJSONLayoutsAgree(t *testing.T) {
	g := jsonGenerator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	inline, pieces := exectest.NewMemoryServer(t, datatype.DefaultLimits), exectest.NewMemoryServer(t, datatype.LimitsOf(1, 4))
	for range sizetest.Pick(t, 100, 2000) {
		lines := [][]string{{"JSON.MSET", "k", "$", g.object(4), "other", "$", g.object(3)}, {"JSON.GET", "k"}}
		for range 10 {
			lines = append(lines, g.command(), []string{"JSON.GET", "k"})
		}
		var before string
		for i := 0; i < len(lines); i += 2 {
			want, _ := inline.Do(lines[i : i+2]...)
			got, err := pieces.Do(lines[i : i+2]...)
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("%q: in pieces %v, %v, and in one row %v", lines[:i+1], got, err, want)
			}
			if err := jsondoc.Check([]byte(got[1].Text)); err != nil && got[1].Kind != '_' || got[0].Kind == '-' && got[1].Text != before {
				t.Fatalf("%q: the reply is %v, and the document %v (%v)", lines[:i+1], got[0], got[1], err)
			}
			before = got[1].Text
		}
		if err := datatypetest.Check(pieces.Store(), commandtest.AID, 0); err != nil {
			t.Fatalf("%q: %v", lines, err)
		}
	}
}
