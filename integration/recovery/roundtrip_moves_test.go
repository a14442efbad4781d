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
	roundTripSteps  = flag.Int("roundtrip.steps", 44, "steps of each round of TestRoundTripWithMoves")
)

// TestRoundTripWithMoves takes a namespace through a random sequence of writes, moves, splits, failovers that lose writes, and
// recovery commands. After each step the namespace must have the model's data. A recovery command may leave something
// undone only if it exits non-zero and names the reason. -roundtrip.rounds sets the number of sequences.
func TestRoundTripWithMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for round := range uint64(*roundTripRounds) {
		t.Run(fmt.Sprint("round=", round), func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				newMoveModel(t, rand.New(rand.NewPCG(seedtest.Seed(t), round))).play(*roundTripSteps)
			})
		})
	}
}

// contents has the text of each key's value, as Contents returns it.
type contents = map[string]string

// moveModel is the model of the namespace acme.
type moveModel struct {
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

func newMoveModel(t *testing.T, rng *rand.Rand) *moveModel {
	m := &moveModel{recoveryCluster: startRecoveryCluster(t, 2, 2), rng: rng}
	g, client := &dataset.Generator{Rand: rng, Modules: []string{"json", "bloom"}, Edits: true}, m.client("acme")
	dataset.Apply(t, client, append(g.Writes(sizetest.Pick(t, 20, 100)), []string{"SETRANGE", "hash:large", "1500000", "a string that is copied row by row"}))
	m.data = dataset.Contents(t, client)
	m.write()
	m.noteMoment()
	return m
}

// play deals the steps from a shuffled deck, so that even a short sequence has every kind of step. Splits begin
// with the second deck.
func (m *moveModel) play(steps int) {
	type step struct {
		name string
		run  func()
	}
	var deck []step
	for i := range steps {
		if len(deck) == 0 {
			deck = slices.Concat(
				slices.Repeat([]step{{"write", m.write}, {"move", m.moveAway}}, 4),
				slices.Repeat([]step{{"ns restore", m.restoreInPlace}, {"ns restore --only", m.restoreSome}, {"lost restore", m.restoreLost}}, 2),
				[]step{
					{"failover", m.failOver}, {"ns restore --into", m.restoreInto}, {"ns clone", m.cloneToOtherGroup}, {"ns unflush", m.unflush},
					{"lost restore --overwrite", m.overwriteWithLost}, {"lost restore --into", m.copyLost},
				})
			if i > 0 {
				deck = append(deck, step{"split", m.split}, step{"move the last shard", m.moveLastShard}, step{"flush, split and unflush", m.flushAcrossSplit})
			}
			m.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
			if i > 0 {
				deck = slices.Insert(deck, 0, step{"split with lost writes", func() { m.failOver(); m.split() }})
			}
		}
		m.Logf("step %d, in group %d: %s", i, m.owner("acme").ID, deck[0].name)
		deck[0].run()
		deck = deck[1:]
		m.expect("acme", m.data)
		m.noteMoment()
	}
	cluster.KillAndVerifyStores(m.groups...)
}

func (m *moveModel) expect(namespace string, want contents) {
	m.Helper()
	dataset.WantContents(m.T, dataset.Contents(m.T, m.client(namespace)), want)
}

// set records that a key was written, or deleted if the value is empty.
func (m *moveModel) set(key, value string) {
	if w := m.lost[key]; w != nil && !m.lostMoved {
		w.changed = true
	}
	if m.data[key] = value; value == "" {
		delete(m.data, key)
	}
}

// replace records that all data was replaced, in a way that ns unflush can undo.
func (m *moveModel) replace(data contents) {
	for key := range m.lost {
		m.set(key, m.data[key])
	}
	m.undo, m.data = m.data, maps.Clone(data)
}

// writeKeys changes some keys of a small set, so that writes often meet lost writes, and returns their new values.
func (m *moveModel) writeKeys(client *redis.Client, count int) contents {
	written := contents{}
	for _, n := range m.rng.Perm(10)[:count] {
		m.serial++
		command := []string{"SET", fmt.Sprint("hot:", n, firstSlotTag), fmt.Sprint(m.serial)}
		if n%2 == 1 {
			command[0] = "RPUSH"
		}
		key := command[1]
		if m.data[key] != "" && m.rng.IntN(3) == 0 {
			dataset.Apply(m.T, client, [][]string{{"DEL", key}})
			written[key] = ""
			continue
		}
		dataset.Apply(m.T, client, [][]string{command})
		written[key] = "expiry -1, " + dataset.ValueText(m.T, client, key)
	}
	return written
}

func (m *moveModel) write() {
	for key, value := range m.writeKeys(m.client("acme"), 3) {
		m.set(key, value)
	}
}

func (m *moveModel) moveAway() {
	m.move()
	m.lostMoved = true
}

func (m *moveModel) split() {
	before := m.shards("acme")
	m.reshard(len(before) + 1 + m.rng.IntN(2))
	m.lostMoved = m.lostMoved || m.shards("acme")[0].ID != before[0].ID
}

func (m *moveModel) moveLastShard() {
	shards := m.shards("acme")
	m.moveShard(shards[len(shards)-1])
}

func (m *moveModel) flushAcrossSplit() {
	cluster.Must(m.T, m.client("acme").FlushAll(m.Context()).Err())
	m.replace(contents{})
	m.write()
	m.split()
	m.unflush()
}

func (m *moveModel) failOver() {
	if m.lostOn != "" {
		m.succeed("lost", "remove", m.lostOn, "--yes")
	}
	m.lost, m.lostMoved = map[string]*lostWrite{}, false
	m.lostOn = m.loseWrites(func(client *redis.Client) {
		for key, value := range m.writeKeys(client, 6) {
			m.lost[key] = &lostWrite{value: value}
		}
	})
}

// needLostWrites loses writes, unless some are waiting to be written back.
func (m *moveModel) needLostWrites() {
	if !slices.ContainsFunc(slices.Collect(maps.Values(m.lost)), func(w *lostWrite) bool { return !w.restored }) {
		m.failOver()
		for range m.rng.IntN(3) {
			m.moveAway()
			m.write()
		}
	}
}

// restoreLost requires that exactly the unchanged keys come back. After a move no key is known to be unchanged, and the
// command must say so.
func (m *moveModel) restoreLost() {
	m.needLostWrites()
	code, output := m.run("lost", "restore", m.lostOn)
	left, undecided := false, false
	for key, w := range m.lost {
		switch {
		case w.restored:
		case m.data[key] == w.value || !w.changed && !m.lostMoved:
			m.set(key, w.value)
			w.restored = true
		case !strings.Contains(output, key):
			m.Fatalf("the output doesn't name %s:\n%s", key, output)
		default:
			left, undecided = true, undecided || !w.changed
		}
	}
	if refused := code == 5 && (strings.Contains(output, "has moved") || strings.Contains(output, "has been split")) && left && m.lostMoved; !refused && (code != 0 || undecided) {
		m.Fatalf("the exit code is %d, and the namespace has moved: %t\n%s", code, m.lostMoved, output)
	}
}

func (m *moveModel) overwriteWithLost() {
	m.needLostWrites()
	m.succeed("lost", "restore", m.lostOn, "--overwrite")
	for key, w := range m.lost {
		if !w.restored {
			m.set(key, w.value)
			w.restored = true
		}
	}
}

func (m *moveModel) copyLost() {
	m.needLostWrites()
	name, want := m.createIn(m.groups[m.rng.IntN(2)]), contents{}
	m.succeed("lost", "restore", m.lostOn, "--namespace", "acme", "--into", name)
	for key, w := range m.lost {
		want[key] = w.value
	}
	m.expect(name, want)
}

func (m *moveModel) newName() string {
	m.serial++
	return fmt.Sprint("copy-", m.serial)
}

func (m *moveModel) createIn(g *cluster.Group) (name string) {
	name = m.newName()
	m.tokens[name] = g.CreateNamespace(name)
	return name
}

func (m *moveModel) noteMoment() {
	m.moments = append(m.moments, pastMoment{restorePoint(), m.owner("acme").ID, maps.Clone(m.data)})
}

// pickMoment returns the start of a step. It prefers one at which the other group had the namespace.
func (m *moveModel) pickMoment() pastMoment {
	i, owner := 0, m.owner("acme").ID
	for range 3 {
		if i = m.rng.IntN(len(m.moments)); m.moments[i].group != owner {
			break
		}
	}
	m.Logf("  to the start of step %d, in group %d", i, m.moments[i].group)
	return m.moments[i]
}

func (m *moveModel) restoreInPlace() {
	moment := m.pickMoment()
	m.succeed("ns", "restore", "acme", "--at", moment.at)
	m.replace(moment.data)
}

func (m *moveModel) restoreSome() {
	moment, prefix := m.pickMoment(), []string{"h", "hot:"}[m.rng.IntN(2)]
	m.succeed("ns", "restore", "acme", "--at", moment.at, "--only", prefix+"*")
	for key, value := range moment.data {
		if strings.HasPrefix(key, prefix) && m.data[key] != value {
			m.set(key, value)
		}
	}
}

func (m *moveModel) restoreInto() {
	moment, name := m.pickMoment(), m.newName()
	m.tokens[name] = "the-secret-of-" + name
	m.succeed("ns", "restore", "acme", "--at", moment.at, "--into", name, "--no-token")
	m.meta.CreateToken(name, m.tokens[name])
	m.expect(name, moment.data)
}

func (m *moveModel) cloneToOtherGroup() {
	name := m.createIn(m.other("acme"))
	if len(m.shards("acme")) > 1 {
		m.succeed("ns", "clone", "acme", name, "--only", "*")
	} else {
		m.succeed("ns", "clone", "acme", name)
	}
	m.expect(name, m.data)
}

func (m *moveModel) unflush() {
	if m.undo == nil {
		m.restoreInPlace()
	}
	m.succeed("ns", "unflush", "acme")
	m.replace(m.undo)
}
