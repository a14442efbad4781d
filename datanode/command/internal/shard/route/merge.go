package route

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/tidwall/redcon"
)

// merge returns the result of a call whose parts are all done.
func (o *round) merge(c *call) ([]byte, error) {
	failed := slices.IndexFunc(c.done, part.failed)
	switch {
	case c.Rule == nil:
		return takeFirst(o, c)
	case failed < 0 || c.Rule.bestEffort:
		return c.Rule.merge(o, c)
	case !c.Writes && errors.Is(o.stopped, ErrMemory): // The first error may be only a consequence.
		return nil, ErrMemory
	case c.Writes && slices.ContainsFunc(c.done, part.uncertain):
		return nil, ErrUnknown
	case c.Writes && slices.ContainsFunc(c.done, part.succeeded):
		return nil, family.Error("MAYBE the command took effect in only some shards, and another shard answered: " + c.done[failed].errorText())
	}
	return c.done[failed].reply, c.done[failed].err
}

// replyBytes returns the total size of the parts' replies.
func (c *call) replyBytes() (size int) {
	for _, p := range c.done {
		size += len(p.reply)
	}
	return size
}

func (p part) failed() bool { return p.err != nil || isError(p.reply) }

func (p part) succeeded() bool { return !p.failed() }

func (p part) uncertain() bool {
	return errors.Is(p.err, ErrUnknown) || bytes.HasPrefix(p.reply, []byte("-MAYBE"))
}

func (p part) errorText() string {
	if p.err != nil {
		return p.err.Error()
	}
	return string(text(p.reply))
}

func takeFirst(_ *round, c *call) ([]byte, error) { return c.done[0].reply, c.done[0].err }

// takeSuccess prefers a success to a group that didn't answer, and that to an error reply.
func takeSuccess(_ *round, c *call) ([]byte, error) {
	i := slices.IndexFunc(c.done, part.succeeded)
	if i < 0 {
		i = max(0, slices.IndexFunc(c.done, func(p part) bool { return p.err != nil }))
	}
	return c.done[i].reply, c.done[i].err
}

// takeRandom returns one of the replies that aren't null, if there is one.
func takeRandom(o *round, c *call) ([]byte, error) {
	for _, i := range rand.Perm(len(c.done)) {
		if t, _ := respclient.Next(c.done[i].reply); t.Kind == '$' && t.N >= 0 {
			return c.done[i].reply, nil
		}
	}
	return takeFirst(o, c)
}

func concatenate(_ *round, c *call) ([]byte, error) {
	count, pieces := 0, [][]byte{nil}
	for _, p := range c.done {
		t, size := respclient.Next(p.reply)
		count, pieces = count+t.N, append(pieces, p.reply[size:])
	}
	pieces[0] = redcon.AppendArray(nil, count)
	return slices.Concat(pieces...), nil
}

// mergeByPosition returns an array with an element for each key, in the order of the arguments.
func mergeByPosition(_ *round, c *call) ([]byte, error) {
	partOfKey := make([]int32, (len(c.Args)-1)/c.Rule.keyStep)
	values := make([][]byte, len(c.done)) // For each part, the elements that are not merged yet.
	for i, p := range c.done {
		header, headerSize := respclient.Next(p.reply)
		if header.Kind != '*' || header.N != len(p.keys) {
			return nil, errMalformed
		}
		values[i] = p.reply[headerSize:]
		for _, at := range p.keys {
			partOfKey[int(at-1)/c.Rule.keyStep] = int32(i)
		}
	}
	reply := redcon.AppendArray(make([]byte, 0, c.replyBytes()), len(partOfKey))
	for _, i := range partOfKey {
		n := respclient.Length(values[i], len(values[i]))
		reply = append(reply, values[i][:n]...)
		values[i] = values[i][n:]
	}
	return reply, nil
}

func sum(_ *round, c *call) ([]byte, error) {
	return combine(c, func(a, b int64) int64 { return a + b })
}

func sumIfComplete(o *round, c *call) ([]byte, error) {
	if i := slices.IndexFunc(c.done, part.failed); i >= 0 {
		return c.done[i].reply, c.done[i].err
	}
	return sum(o, c)
}

func minimum(_ *round, c *call) ([]byte, error) {
	return combine(c, func(a, b int64) int64 { return min(a, b) })
}

func maximum(_ *round, c *call) ([]byte, error) {
	return combine(c, func(a, b int64) int64 { return max(a, b) })
}

// combine merges replies that are integers, or arrays of integers element by element.
func combine(c *call, f func(a, b int64) int64) (reply []byte, _ error) {
	result := Integers(c.done[0].reply)
	for _, p := range c.done[1:] {
		more := Integers(p.reply)
		if len(more) != len(result) {
			return nil, errMalformed
		}
		for i := range result {
			result[i] = f(result[i], more[i])
		}
	}
	if c.done[0].reply[0] == '*' {
		reply = redcon.AppendArray(reply, len(result))
	}
	for _, n := range result {
		reply = redcon.AppendInt(reply, n)
	}
	return reply, nil
}

// Integers returns the integers in a reply, at any depth.
func Integers(reply []byte) (list []int64) {
	for t, size := respclient.Next(reply); size > 0; t, size = respclient.Next(reply) {
		if reply = reply[size:]; t.Kind == ':' {
			n, _ := strconv.ParseInt(string(t.Text), 10, 64) // A node of the cluster has formatted it.
			list = append(list, n)
		}
	}
	return list
}
