package reference

import (
	"iter"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// writeKeySpec writes a key specification in the format of COMMAND INFO.
func writeKeySpec(out *family.Reply, u *family.KeyUse) {
	out.Map(3)
	out.BulkString("flags")
	WriteSet(out, u.Flags)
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

// Key is a key among the arguments of a call.
type Key struct {
	Index int      // Its position in the arguments.
	Flags []string // How the call uses it, such as "RW" and "update".
}

// KeysOf returns the keys of a call as COMMAND GETKEYSANDFLAGS lists them.
func KeysOf(c *family.Spec, args [][]byte) (keys []Key) {
	found := make([]bool, len(args))
	for i := range c.Keys.Uses {
		flags := c.Keys.Uses[i].Flags
		if c.UsesOf != nil {
			flags = strings.Fields(c.UsesOf(args))
		}
		for _, at := range c.Keys.Uses[i].Positions(args, nil) {
			keys, found[at] = append(keys, Key{at, flags}), true
		}
	}
	for _, at := range c.Keys.Positions(args, nil) { // Add the keys that no key specification locates.
		if !found[at] {
			keys = append(keys, Key{at, c.Keys.Uses[len(c.Keys.Uses)-1].Flags})
		}
	}
	return keys
}

// WriteKeys writes the reply to COMMAND GETKEYS or, if flags is true, to COMMAND GETKEYSANDFLAGS. args is a command line
// of cmd.
func WriteKeys(out *family.Reply, cmd *family.Spec, args [][]byte, flags bool) {
	switch {
	case !cmd.Keys.MayHaveKeys() || cmd.Keys.NotKey:
		out.Error("ERR The command has no key arguments")
	case !cmd.ArityOK(len(args)):
		out.Error("ERR Invalid number of arguments specified for command")
	case len(cmd.Keys.Positions(args, nil)) == 0 && cmd.Flags&family.FlagScript == 0: // A script may have no keys.
		out.Error("ERR Invalid arguments specified for command")
	default:
		keys := KeysOf(cmd, args)
		out.Array(len(keys))
		for _, k := range keys {
			if flags {
				out.Array(2)
			}
			out.Bulk(args[k.Index])
			if flags {
				WriteSet(out, k.Flags)
			}
		}
	}
}

// StoredNames yields the arguments that a write may store as names, such as keys, hash fields and set members. addsData
// is true if the command's purpose is to add data.
func StoredNames(c *family.Spec, args [][]byte, addsData bool) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, k := range KeysOf(c, args) {
			makes := slices.Contains(k.Flags, "insert") || slices.Contains(k.Flags, "update") && (addsData || slices.Contains(k.Flags, "OW"))
			if makes && !yield(args[k.Index]) {
				return
			}
		}
		for i := range c.Names.Uses {
			for _, at := range c.Names.Uses[i].Positions(args, nil) {
				if !yield(args[at]) {
					return
				}
			}
		}
	}
}
