package browse

import (
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	replyValuesMax = 1000     // The values that are shown of a reply, at any depth.
	replyBytesMax  = 64 << 10 // The total size of the strings that are shown. One string is cut at textBytesMax.
	replyDepthMax  = 16       // The arrays around a value that is shown.
)

var replyKinds = map[byte]string{'+': adminapi.ReplyStatus, '-': adminapi.ReplyError, ':': adminapi.ReplyNumber, '$': adminapi.ReplyString}

// Reply converts the beginning of a RESP2 reply, which must be complete and valid.
func Reply(resp []byte) adminapi.Reply {
	c := replyCutter{rest: resp, values: replyValuesMax, bytes: replyBytesMax}
	return c.nextValue(0)
}

type replyCutter struct {
	rest          []byte
	values, bytes int // How much more may be shown.
}

func (c *replyCutter) nextToken() respclient.Token {
	t, size := respclient.Next(c.rest)
	c.rest = c.rest[max(size, 0):]
	return t
}

func (c *replyCutter) full() bool { return c.values <= 0 || c.bytes <= 0 }

func (c *replyCutter) nextValue(depth int) adminapi.Reply {
	t := c.nextToken()
	c.values--
	switch {
	case t.N < 0:
		return adminapi.Reply{Kind: adminapi.ReplyNull}
	case t.Kind != '*':
		c.bytes -= min(len(t.Text), textBytesMax)
		return adminapi.Reply{Kind: replyKinds[t.Kind], Value: value(t.Text, textBytesMax)}
	}
	array := adminapi.Reply{Kind: adminapi.ReplyArray}
	for len(array.Items) < t.N && !c.full() && depth < replyDepthMax {
		array.Items = append(array.Items, c.nextValue(depth+1))
	}
	array.More = uint64(t.N - len(array.Items))
	for skip := t.N - len(array.Items); skip > 0 && !c.full(); skip-- { // The items are nested too deeply.
		if t := c.nextToken(); t.Kind == '*' {
			skip += max(t.N, 0)
		}
	}
	return array
}
