package fence

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// coordinator is an attempt whose requests arrive late, repeatedly or never.
type coordinator struct {
	ballot *Ballot
	step   atollpb.SuccessionStep
	logID  string
	agreed map[int]*atollpb.SuccessionVote
}

// advance goes on after a majority has promised.
func (c *coordinator) advance(giveUp bool) {
	var votes []*atollpb.SuccessionVote
	for _, vote := range c.agreed {
		votes = append(votes, vote)
	}
	clear(c.agreed)
	pending := Pending(votes)
	switch {
	case giveUp && pending == nil:
		c.step = Void
	case giveUp:
		c.step = Release
	case pending == nil:
		c.step = Accept
		c.logID = c.ballot.Node
	default:
		c.step = Accept
		c.logID = pending.Fence.AcceptedLogId
	}
}

func TestOnlyOneStateWins(t *testing.T) {
	wins := 0
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 0))
		var records [3]*Record
		var attempts []*coordinator
		winner := ""
		for range 60 {
			if len(attempts) == 0 || random.IntN(8) == 0 {
				ballot := &Ballot{Round: 1 + random.Uint64N(2), Node: fmt.Sprint(len(attempts))}
				attempts = append(attempts, &coordinator{ballot: ballot, step: Promise, agreed: map[int]*atollpb.SuccessionVote{}})
			}
			c, node := attempts[random.IntN(len(attempts))], random.IntN(len(records))
			records[node] = Step(records[node], c.step, c.ballot, c.logID)
			if Agrees(records[node], c.step, c.ballot) {
				c.agreed[node] = &atollpb.SuccessionVote{Fence: records[node]}
			}
			switch {
			case len(c.agreed) < 2:
			case c.step == Promise:
				c.advance(random.IntN(3) == 0)
			case c.step == Accept && winner == "":
				winner = c.logID
				wins++
			case c.step == Accept && winner != c.logID:
				t.Fatalf("seed %d: both %s and %s have won", seed, winner, c.logID)
			}
			if winner != "" && countFenced(records[:]) < 2 {
				t.Fatalf("seed %d: a majority is back in the old log: %v", seed, records)
			}
		}
	}
	if wins < 1000 {
		t.Errorf("only %d runs had a winner", wins)
	}
}

func countFenced(records []*Record) (count int) {
	for _, r := range records {
		if Holds(r) {
			count++
		}
	}
	return count
}

func TestVoidStateIsNeverFinished(t *testing.T) {
	first, second := &Ballot{Round: 1, Node: "a"}, &Ballot{Round: 2, Node: "b"}
	minority := Step(Step(nil, Promise, first, ""), Accept, first, "stale")
	majority := Step(Step(nil, Promise, second, ""), Void, second, "")
	votes := []*atollpb.SuccessionVote{{Fence: minority}, {Fence: majority}}
	if Pending(votes) != nil || NextBallot(votes, "a").Round != 3 {
		t.Errorf("pending %v, next ballot %v", Pending(votes), NextBallot(votes, "a"))
	}
	if Holds(majority) || Holds(Step(minority, Void, second, "")) {
		t.Error("a node stays fenced")
	}
}
