package recovery

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	roundTripRounds = flag.Int("roundtrip.rounds", 1, "clusters of TestRoundTripWithMoves")
	historySteps    = flag.Int("roundtrip.steps", 44, "steps of each history of TestRoundTripWithMoves")
)

// TestRoundTripWithMoves takes a namespace through a random history of writes, moves, splits, failovers that lose writes, and
// recovery commands. After each step the namespace must have the model's data. A recovery command may leave something
// undone only if it exits non-zero and names the reason. -roundtrip.rounds sets the number of histories.
func TestRoundTripWithMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for round := range uint64(*roundTripRounds) {
		t.Run(fmt.Sprint("round=", round), func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				newMoveHistory(t, rand.New(rand.NewPCG(seedtest.Seed(t), round))).play(*historySteps)
			})
		})
	}
}

// contents has the text of each key's value, as Contents returns it.
type contents = map[string]string

// moveHistory is the model of the namespace acme.
type moveHistory struct {
	*recoveryCluster
	rng     *rand.Rand
	serial  int // Makes values and names unique.
	data    contents
	moments []pastMoment
	undo    contents // What ns unflush would bring back, or nil.

	lostOn    string // The node that has lost writes, if any.
	lost      map[string]*lostWrite
	lostMoved bool // The namespace has moved or been split since the writes were lost.
}

type pastMoment struct {
	at    string
	group uint32
	data  contents
}

type lostWrite struct {
	value    string // Empty if the write deleted the key.
	changed  bool   // The key was written between the failover and the next move.
	restored bool
}

func newMoveHistory(t *testing.T, rng *rand.Rand) *moveHistory {
	h := &moveHistory{recoveryCluster: startRecoveryCluster(t, 2, 2), rng: rng}
	g, client := &dataset.Generator{Rand: rng, Modules: []string{"json", "bloom"}, Edits: true}, h.client("acme")
	dataset.Apply(t, client, append(g.Writes(sizetest.Pick(t, 20, 100)), []string{"SETRANGE", "hash:large", "1500000", "a string that is copied row by row"}))
	h.data = dataset.Contents(t, client)
	h.write()
	h.noteMoment()
	return h
}

// play deals the steps from a shuffled deck, so that even a short history has every kind of step. Splits begin
// with the second deck.
func (h *moveHistory) play(steps int) {
	type step struct {
		name string
		run  func()
	}
	var deck []step
	for i := range steps {
		if len(deck) == 0 {
			deck = slices.Concat(
				slices.Repeat([]step{{"write", h.write}, {"move", h.moveAway}}, 4),
				slices.Repeat([]step{{"ns restore", h.restoreInPlace}, {"ns restore --only", h.restoreSome}, {"lost restore", h.restoreLost}}, 2),
				[]step{
					{"failover", h.failOver}, {"ns restore --into", h.restoreInto}, {"ns clone", h.cloneToOtherGroup}, {"ns unflush", h.unflush},
					{"lost restore --overwrite", h.overwriteWithLost}, {"lost restore --into", h.copyLost},
				})
			if i > 0 {
				deck = append(deck, step{"split", h.split}, step{"move the last shard", h.moveLastShard}, step{"flush, split and unflush", h.flushAcrossSplit})
			}
			h.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
			if i > 0 {
				deck = slices.Insert(deck, 0, step{"split with lost writes", func() { h.failOver(); h.split() }})
			}
		}
		h.Logf("step %d, in group %d: %s", i, h.owner("acme").ID, deck[0].name)
		deck[0].run()
		deck = deck[1:]
		h.expect("acme", h.data)
		h.noteMoment()
	}
	cluster.KillAndVerifyStores(h.groups...)
}

func (h *moveHistory) expect(namespace string, want contents) {
	h.Helper()
	dataset.WantContents(h.T, dataset.Contents(h.T, h.client(namespace)), want)
}

// set records that a key was written, or deleted if the value is empty.
func (h *moveHistory) set(key, value string) {
	if w := h.lost[key]; w != nil && !h.lostMoved {
		w.changed = true
	}
	if h.data[key] = value; value == "" {
		delete(h.data, key)
	}
}

// replace records that all data was replaced, in a way that ns unflush can undo.
func (h *moveHistory) replace(data contents) {
	for key := range h.lost {
		h.set(key, h.data[key])
	}
	h.undo, h.data = h.data, maps.Clone(data)
}

// writeKeys changes some keys of a small set, so that writes often meet lost writes, and returns their new values.
func (h *moveHistory) writeKeys(client *redis.Client, count int) contents {
	written := contents{}
	for _, n := range h.rng.Perm(10)[:count] {
		h.serial++
		command := []string{"SET", fmt.Sprint("hot:", n, firstSlotTag), fmt.Sprint(h.serial)}
		if n%2 == 1 {
			command[0] = "RPUSH"
		}
		key := command[1]
		if h.data[key] != "" && h.rng.IntN(3) == 0 {
			dataset.Apply(h.T, client, [][]string{{"DEL", key}})
			written[key] = ""
			continue
		}
		dataset.Apply(h.T, client, [][]string{command})
		written[key] = "expiry -1, " + dataset.ValueText(h.T, client, key)
	}
	return written
}

func (h *moveHistory) write() {
	for key, value := range h.writeKeys(h.client("acme"), 3) {
		h.set(key, value)
	}
}

func (h *moveHistory) moveAway() {
	h.move()
	h.lostMoved = true
}

func (h *moveHistory) split() {
	before := h.shards("acme")
	h.reshard(len(before) + 1 + h.rng.IntN(2))
	h.lostMoved = h.lostMoved || h.shards("acme")[0].ID != before[0].ID
}

func (h *moveHistory) moveLastShard() {
	shards := h.shards("acme")
	h.moveShard(shards[len(shards)-1])
}

func (h *moveHistory) flushAcrossSplit() {
	cluster.Must(h.T, h.client("acme").FlushAll(h.Context()).Err())
	h.replace(contents{})
	h.write()
	h.split()
	h.unflush()
}

func (h *moveHistory) failOver() {
	if h.lostOn != "" {
		h.succeed("lost", "remove", h.lostOn, "--yes")
	}
	h.lost, h.lostMoved = map[string]*lostWrite{}, false
	h.lostOn = h.loseWrites(func(client *redis.Client) {
		for key, value := range h.writeKeys(client, 6) {
			h.lost[key] = &lostWrite{value: value}
		}
	})
}

// needLostWrites loses writes, unless some are waiting to be written back.
func (h *moveHistory) needLostWrites() {
	if !slices.ContainsFunc(slices.Collect(maps.Values(h.lost)), func(w *lostWrite) bool { return !w.restored }) {
		h.failOver()
		for range h.rng.IntN(3) {
			h.moveAway()
			h.write()
		}
	}
}

// restoreLost requires that exactly the unchanged keys come back. After a move no key is known to be unchanged, and the
// command must say so.
func (h *moveHistory) restoreLost() {
	h.needLostWrites()
	code, output := h.run("lost", "restore", h.lostOn)
	left, undecided := false, false
	for key, w := range h.lost {
		switch {
		case w.restored:
		case h.data[key] == w.value || !w.changed && !h.lostMoved:
			h.set(key, w.value)
			w.restored = true
		case !strings.Contains(output, key):
			h.Fatalf("the output doesn't name %s:\n%s", key, output)
		default:
			left, undecided = true, undecided || !w.changed
		}
	}
	if refused := code == 5 && (strings.Contains(output, "has moved") || strings.Contains(output, "has been split")) && left && h.lostMoved; !refused && (code != 0 || undecided) {
		h.Fatalf("the exit code is %d, and the namespace has moved: %t\n%s", code, h.lostMoved, output)
	}
}

func (h *moveHistory) overwriteWithLost() {
	h.needLostWrites()
	h.succeed("lost", "restore", h.lostOn, "--overwrite")
	for key, w := range h.lost {
		if !w.restored {
			h.set(key, w.value)
			w.restored = true
		}
	}
}

func (h *moveHistory) copyLost() {
	h.needLostWrites()
	name, want := h.createIn(h.groups[h.rng.IntN(2)]), contents{}
	h.succeed("lost", "restore", h.lostOn, "--namespace", "acme", "--into", name)
	for key, w := range h.lost {
		want[key] = w.value
	}
	h.expect(name, want)
}

func (h *moveHistory) newName() string {
	h.serial++
	return fmt.Sprint("copy-", h.serial)
}

func (h *moveHistory) createIn(g *cluster.Group) (name string) {
	name = h.newName()
	h.tokens[name] = g.CreateNamespace(name)
	return name
}

func (h *moveHistory) noteMoment() {
	h.moments = append(h.moments, pastMoment{restorePoint(), h.owner("acme").ID, maps.Clone(h.data)})
}

// pickMoment returns the start of a step. It prefers one at which the other group had the namespace.
func (h *moveHistory) pickMoment() pastMoment {
	i, owner := 0, h.owner("acme").ID
	for range 3 {
		if i = h.rng.IntN(len(h.moments)); h.moments[i].group != owner {
			break
		}
	}
	h.Logf("  to the start of step %d, in group %d", i, h.moments[i].group)
	return h.moments[i]
}

func (h *moveHistory) restoreInPlace() {
	m := h.pickMoment()
	h.succeed("ns", "restore", "acme", "--at", m.at)
	h.replace(m.data)
}

func (h *moveHistory) restoreSome() {
	m, prefix := h.pickMoment(), []string{"h", "hot:"}[h.rng.IntN(2)]
	h.succeed("ns", "restore", "acme", "--at", m.at, "--only", prefix+"*")
	for key, value := range m.data {
		if strings.HasPrefix(key, prefix) && h.data[key] != value {
			h.set(key, value)
		}
	}
}

func (h *moveHistory) restoreInto() {
	m, name := h.pickMoment(), h.newName()
	h.tokens[name] = "the-secret-of-" + name
	h.succeed("ns", "restore", "acme", "--at", m.at, "--into", name, "--no-token")
	h.meta.CreateToken(name, h.tokens[name])
	h.expect(name, m.data)
}

func (h *moveHistory) cloneToOtherGroup() {
	name := h.createIn(h.other("acme"))
	if len(h.shards("acme")) > 1 {
		h.succeed("ns", "clone", "acme", name, "--only", "*")
	} else {
		h.succeed("ns", "clone", "acme", name)
	}
	h.expect(name, h.data)
}

func (h *moveHistory) unflush() {
	if h.undo == nil {
		h.restoreInPlace()
	}
	h.succeed("ns", "unflush", "acme")
	h.replace(h.undo)
}
