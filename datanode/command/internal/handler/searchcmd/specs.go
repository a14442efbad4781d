// Package searchcmd implements the FT commands. It reads their arguments and writes their replies, and leaves the work between to
// the packages below datanode/internal/search.
//
// The commands are data commands like those of package family, and run in their batch's transaction. Most name no keys, so the
// executor can't apply a token's key patterns beforehand. Every command must therefore authorize each index that it uses, which
// call.nextIndex does. Replies and error texts follow Redis 8.2, because client libraries parse both.
package searchcmd

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

const (
	flagsRead   = family.FlagReadOnly
	flagsRemove = family.FlagWrite | family.FlagExclusive
	flagsDefine = flagsRemove | family.FlagDenyOOM

	since = "8.0.0" // The first Redis that has the commands built in.
)

// Specs returns the specs of the search commands. The Client of their Ctx must be a Host.
func Specs() []family.Spec {
	return family.Group("search", []family.Spec{
		{Name: "ft.create", Arity: -5, Flags: flagsDefine, Since: since, Run: onIndexes(createCommand),
			Summary: "Creates an index of hashes or JSON documents."},
		{Name: "ft.alter", Arity: -5, Flags: flagsDefine, Since: since, Run: onIndexes(alterCommand),
			Summary: "Adds fields to an index."},
		{Name: "ft.dropindex", Arity: -2, Flags: flagsRemove, Since: since, Run: onIndexes(dropIndexCommand),
			Summary: "Deletes an index, and with DD its documents."},
		{Name: "ft.drop", Arity: -2, Flags: flagsRemove, Since: since, Run: onIndexes(dropCommand),
			Summary: "Deletes an index, and without KEEPDOCS its documents."},
		{Name: "ft.aliasadd", Arity: 3, Flags: flagsDefine, Since: since, Run: onIndexes(aliasAddCommand),
			Summary: "Gives an index another name."},
		{Name: "ft.aliasupdate", Arity: 3, Flags: flagsDefine, Since: since, Run: onIndexes(aliasUpdateCommand),
			Summary: "Creates an alias, or moves it to another index."},
		{Name: "ft.aliasdel", Arity: 2, Flags: flagsRemove, Since: since, Run: onIndexes(aliasDelCommand),
			Summary: "Deletes an alias."},
		{Name: "ft.aliaslist", Arity: 2, Flags: flagsRead, Since: "8.10.0", Run: onIndexes(aliasListCommand),
			Summary: "Lists the aliases of an index."},
		{Name: "ft._list", Arity: 1, Flags: flagsRead, Since: since, Run: onIndexes(listCommand),
			Summary: "Lists the indexes."},
		{Name: "ft.info", Arity: 2, Flags: flagsRead, Since: since, Run: onIndexes(infoCommand),
			Summary: "Returns the definition, size and progress of an index."},
		{Name: "ft.tagvals", Arity: 3, Flags: flagsRead, Since: since, Run: onIndexes(tagValsCommand),
			Summary: "Lists the distinct values of a TAG field."},
		{Name: "ft.search", Arity: -3, Flags: flagsRead, Since: since, Run: onIndexes(searchCommand),
			Summary: "Counts the documents that match a query, and returns a page of them."},
		{Name: "ft.aggregate", Arity: -3, Flags: flagsRead, Since: since, Run: onIndexes(aggregateCommand),
			Summary: "Groups, sorts and transforms the documents that match a query."},
		{Name: "ft.hybrid", Arity: -7, Flags: flagsRead, Since: "8.4.0", Run: onIndexes(hybridCommand),
			Summary: "Ranks documents by a text query and a vector query together."},
		{Name: "ft.add", Arity: -5, Flags: family.FlagWrite | family.FlagDenyOOM, Keys: family.At("2 RW access update"), Since: since, Run: onIndexes(addCommand),
			Summary: "Writes a hash, in the syntax of RediSearch 1."},
		{Name: "ft.del", Arity: -3, Flags: family.FlagWrite, Keys: family.At("2 RM delete"), Since: since, Run: onIndexes(delCommand),
			Summary: "Deletes a key, in the syntax of RediSearch 1."},
		{Name: "ft.get", Arity: 3, Flags: flagsRead, Since: since, Run: onIndexes(getCommand),
			Summary: "Returns the fields of an indexed hash."},
		{Name: "ft.mget", Arity: -3, Flags: flagsRead, Since: since, Run: onIndexes(multiGetCommand),
			Summary: "Returns the fields of several indexed hashes."},
		{Name: "ft.cursor", Arity: -2, Since: since, Summary: "Subcommands for the cursors of FT.AGGREGATE.", Subs: []family.Spec{
			{Name: "read", Arity: -4, Flags: flagsRead, Since: since, Run: onIndexes(cursorReadCommand),
				Summary: "Returns the next page of an aggregation."},
			{Name: "del", Arity: 4, Flags: flagsRead, Since: since, Run: onIndexes(cursorDelCommand),
				Summary: "Deletes a cursor."},
			family.Help(since),
		}},
		{Name: "ft.explain", Arity: -3, Flags: flagsRead, Since: since, Run: onIndexes(explainCommand),
			Summary: "Shows how a query is parsed."},
		{Name: "ft.explaincli", Arity: -3, Flags: flagsRead, Since: since, Run: onIndexes(explainLinesCommand),
			Summary: "Shows how a query is parsed, as an array of lines."},
		{Name: "ft.config", Arity: -2, Since: since, Summary: "Subcommands for the settings of search.", Subs: []family.Spec{
			{Name: "get", Arity: 3, Flags: flagsRead, Since: since, Run: onIndexes(configGetCommand),
				Summary: "Returns one setting of search, or with * all of them."},
			{Name: "set", Arity: 4, Flags: flagsDefine, Since: since, Run: onIndexes(configSetCommand),
				Summary: "Changes a setting of search for the namespace."},
			family.Help(since),
		}},
	})
}

// MissingFeature returns the feature that a command of Redis' search, vector sets or sketches belongs to, if Atoll lacks it, and otherwise "".
// These commands have no specs, because clients take an entry in COMMAND INFO for support.
func MissingFeature(command string) string {
	switch strings.ToLower(command) {
	case "ft.sugadd", "ft.sugget", "ft.sugdel", "ft.suglen":
		return "suggestions"
	case "ft.synadd", "ft.synupdate", "ft.syndump":
		return "synonyms"
	case "ft.spellcheck", "ft.dictadd", "ft.dictdel", "ft.dictdump":
		return "spelling correction"
	case "ft.profile":
		return "query profiles"
	case "ft.safeadd", "ft.addhash":
		return "this document command of RediSearch 1; use FT.ADD or HSET"
	case "vadd", "vcard", "vdim", "vemb", "vgetattr", "vinfo", "vismember", "vlinks", "vrandmember", "vrange", "vrem", "vsetattr", "vsim":
		return "vector sets; use FT.CREATE with a VECTOR field"
	}
	if prefix, _, ok := strings.Cut(strings.ToLower(command), "."); ok {
		return map[string]string{"cf": "cuckoo filters", "cms": "count-min sketches", "topk": "top-k sketches"}[prefix]
	}
	return ""
}
