// Package commandkeys finds the keys among the arguments of a source's commands.
package commandkeys

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// Table has the commands on data by their upper-case names.
type Table map[string]*family.Spec

// NewTable returns the table of the commands that this version of Atoll has.
func NewTable() Table {
	t := Table{"EVAL": {Arity: -3, Keys: family.At("2# RW")}}
	for _, spec := range family.Specs() {
		t[strings.ToUpper(spec.Name)] = &spec
	}
	return t
}

// IsScript reports whether a command, named in upper case, runs a script that may write.
func IsScript(name string) bool { return name == "EVAL" || name == "EVALSHA" || name == "FCALL" }

// Find returns the positions of a command's keys, or none if the command is unknown or malformed. name is in upper case.
//
// If width is not 0, the arguments are groups of that size, each of which begins with a key. Executing the groups separately has the
// same effect. That holds for MSETNX too, which a source only replicates if it has succeeded.
func (t Table) Find(name string, args [][]byte) (keys []int, width int) {
	spec := t[name]
	switch {
	case IsScript(name):
		spec = t["EVAL"]
	case name == "DEL", name == "UNLINK":
		width = 1
	case (name == "MSET" || name == "MSETNX") && len(args)%2 == 1:
		width = 2
	case name == "TS.MADD" && len(args)%3 == 1:
		width = 3
	case spec == nil:
		return nil, 0
	}
	for i, sub := range spec.Subs {
		if len(args) > 1 && strings.EqualFold(sub.Name, string(args[1])) {
			spec = &spec.Subs[i]
			break
		}
	}
	if len(args) < max(spec.Arity, -spec.Arity) {
		return nil, 0
	}
	return spec.Keys.Positions(args, nil), width
}

// MayWrite reports whether a command may change data. name is in upper case, and a subcommand is written as in XGROUP|CREATE.
func (t Table) MayWrite(name string) bool {
	switch name {
	case "EVAL", "EVALSHA", "FCALL", "UNFLUSH", "FUNCTION|LOAD", "FUNCTION|DELETE", "FUNCTION|FLUSH", "FUNCTION|RESTORE",
		"FT.CREATE", "FT.ALTER", "FT.DROP", "FT.DROPINDEX", "FT.ALIASADD", "FT.ALIASUPDATE", "FT.ALIASDEL", "FT.ADD", "FT.DEL":
		return true
	}
	name, subcommand, _ := strings.Cut(name, "|")
	spec := t[name]
	if spec == nil {
		return false
	}
	for _, sub := range spec.Subs {
		if strings.EqualFold(sub.Name, subcommand) {
			return sub.Flags&family.FlagWrite != 0
		}
	}
	return spec.Flags&family.FlagWrite != 0
}
