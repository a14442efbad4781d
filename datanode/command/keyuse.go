package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// writeUse writes a key specification as COMMAND INFO has it.
func writeUse(out *Reply, u *family.KeyUse) {
	out.Map(3)
	out.BulkString("flags")
	writeWords(out, u.Flags)
	search := func(name, kind string, fields ...any) {
		out.BulkString(name)
		out.Map(2)
		out.BulkString("type")
		out.BulkString(kind)
		out.BulkString("spec")
		out.Map(len(fields) / 2)
		for _, f := range fields {
			switch f := f.(type) {
			case string:
				out.BulkString(f)
			case int:
				out.Int(int64(f))
			}
		}
	}
	switch {
	case u.Unknown:
		search("begin_search", "unknown")
	case u.Word != "":
		search("begin_search", "keyword", "keyword", u.Word, "startfrom", u.From)
	default:
		search("begin_search", "index", "index", u.From)
	}
	switch {
	case u.Unknown:
		search("find_keys", "unknown")
	case u.Number:
		search("find_keys", "keynum", "keynumidx", 0, "firstkey", 1, "keystep", u.Step)
	default:
		search("find_keys", "range", "lastkey", u.Last, "keystep", u.Step, "limit", u.Limit)
	}
}

// usedKey is a key of a call.
type usedKey struct {
	at    int
	flags []string
}

// usedKeys returns the keys of a call as Redis tells them.
func (c *command) usedKeys(args [][]byte) (keys []usedKey) {
	found := make([]bool, len(args))
	for i := range c.Keys.Uses {
		flags := c.Keys.Uses[i].Flags
		if c.UsesOf != nil {
			flags = strings.Fields(c.UsesOf(args))
		}
		for _, at := range c.Keys.Uses[i].Positions(args, nil) {
			keys, found[at] = append(keys, usedKey{at, flags}), true
		}
	}
	for _, at := range c.Keys.Positions(args, nil) { // those that no place tells
		if !found[at] {
			keys = append(keys, usedKey{at, c.Keys.Uses[len(c.Keys.Uses)-1].Flags})
		}
	}
	return keys
}

// keysOfCall returns the call that COMMAND GETKEYS and the like are asked about, and its keys; ok is false where it has refused.
func (c *Ctx) keysOfCall() (args [][]byte, keys []usedKey, ok bool) {
	args = c.Args[2:]
	cmd := find(c.ex.table.byName, args[0])
	if cmd != nil && cmd.subs != nil && len(args) > 1 {
		cmd = find(cmd.subs, args[1])
	}
	switch {
	case cmd == nil:
		c.Out.Error("ERR Invalid command specified")
	case !cmd.Keys.Any() || cmd.Keys.NotKey:
		c.Out.Error("ERR The command has no key arguments")
	case !cmd.ArityOK(len(args)):
		c.Out.Error("ERR Invalid number of arguments specified for command")
	case len(cmd.Keys.Positions(args, nil)) == 0 && cmd.Flags&family.FlagScript == 0: // a script needs no keys
		c.Out.Error("ERR Invalid arguments specified for command")
	default:
		return args, cmd.usedKeys(args), true
	}
	return nil, nil, false
}

// commandGetKeys answers with the keys of a call, and, if asked, what it does with each.
func commandGetKeys(flags bool) func(*Ctx) {
	return func(c *Ctx) {
		args, keys, ok := c.keysOfCall()
		if !ok {
			return
		}
		c.Out.Array(len(keys))
		for _, k := range keys {
			if flags {
				c.Out.Array(2)
			}
			c.Out.Bulk(args[k.at])
			if flags {
				writeWords(c.Out, k.flags)
			}
		}
	}
}

func writeWords(out *Reply, words []string) {
	out.Set(len(words))
	for _, w := range words {
		out.Simple(w)
	}
}
