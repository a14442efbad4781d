// Package reference describes commands to clients: the replies of COMMAND INFO, COMMAND DOCS and COMMAND GETKEYS, and
// the ACL categories. Most of it is derived from a command's family.Spec. The argument syntax is in syntax/, and the
// remaining flags and tips are listed by command name in categories.go.
//
// Tests in package command compare the descriptions with those of redis-server.
package reference

import (
	"github.com/atolldb/atoll/datanode/command/family"
)

// Command is a command or a subcommand.
type Command struct {
	*family.Spec
	FullName    string // For a subcommand, in the form "client|list".
	Subcommands []Command
}

// WriteInfo writes the ten elements of COMMAND INFO.
func WriteInfo(out *family.Reply, cmd Command) {
	out.Array(10)
	out.BulkString(cmd.FullName)
	out.Int(int64(cmd.Arity))
	WriteSet(out, flagsOf(cmd))
	out.Int(int64(cmd.Keys.First))
	out.Int(int64(cmd.Keys.Last))
	out.Int(int64(cmd.Keys.Step))
	names := CategoriesOf(cmd)
	for i := range names {
		names[i] = "@" + names[i]
	}
	WriteSet(out, names)
	tips := tipsOf(cmd)
	out.Set(len(tips))
	for _, tip := range tips {
		out.BulkString(tip)
	}
	out.Set(len(cmd.Keys.Uses))
	for i := range cmd.Keys.Uses {
		writeKeySpec(out, &cmd.Keys.Uses[i])
	}
	out.Set(len(cmd.Subs))
	for _, sub := range cmd.Subcommands {
		WriteInfo(out, sub)
	}
}

// WriteDocs writes a command's map in the reply to COMMAND DOCS.
func WriteDocs(out *family.Reply, cmd Command) {
	arguments := parseArguments(cmd.Args)
	out.Map(3 + countTrue(len(arguments) > 0, len(cmd.Subs) > 0))
	out.BulkString("summary")
	out.BulkString(cmd.Summary)
	out.BulkString("since")
	out.BulkString(cmd.Since)
	out.BulkString("group")
	out.BulkString(cmd.Group)
	if len(arguments) > 0 {
		out.BulkString("arguments")
		writeArguments(out, arguments)
	}
	if len(cmd.Subs) == 0 {
		return
	}
	out.BulkString("subcommands")
	out.Map(len(cmd.Subs))
	for _, sub := range cmd.Subcommands {
		out.BulkString(sub.FullName)
		WriteDocs(out, sub)
	}
}

// WriteSet writes words as a set of simple strings.
func WriteSet(out *family.Reply, words []string) {
	out.Set(len(words))
	for _, w := range words {
		out.SimpleString(w)
	}
}

// countTrue returns how many of the conditions hold.
func countTrue(conditions ...bool) (n int) {
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}
