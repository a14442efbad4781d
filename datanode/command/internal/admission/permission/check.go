// Package permission checks a call of a command against a token's rules, and keeps the log of denials that ACL LOG shows.
// Package acl knows which commands, keys and channels the rules allow. This package knows which of them a call uses.
package permission

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/access/acl"
)

// Needs holds the permissions that a command needs. It is derived once from the command's spec.
type Needs struct {
	spec    *family.Spec
	name    string // The full name, such as "client|list".
	command acl.Command
	// firstKey is the access to a call's first key, and otherKeys the access to all others. No command needs a third kind.
	firstKey, otherKeys acl.Access
	// allKeys is set for a command that returns or writes the values of keys that it doesn't name.
	allKeys acl.Access
	// allChannels is set for a command that shows the messages of channels that it doesn't name.
	allChannels bool
	channels    channelUse
	// ownSubcommands is set for CLUSTER, whose subcommands have no specs, but can be named in rules.
	ownSubcommands bool
}

// channelUse says which arguments of a command are channels.
type channelUse uint8

const (
	noChannels   channelUse = iota
	firstChannel            // The first argument is a channel.
	everyChannel            // Every argument is a channel.
	everyPattern            // Every argument is a pattern for channels.
)

// NeedsOf returns the needs of the command with this spec and full name.
func NeedsOf(spec *family.Spec, name string) Needs {
	n := Needs{spec: spec, name: name, command: acl.Lookup(name)}
	if uses := spec.Keys.Uses; len(uses) > 0 {
		n.firstKey, n.otherKeys = accessOf(strings.Join(uses[0].Flags, " ")), accessOf(strings.Join(uses[len(uses)-1].Flags, " "))
	}
	switch name {
	case "publish", "mpublish", "spublish":
		n.channels = firstChannel
	case "subscribe", "ssubscribe":
		n.channels = everyChannel
	case "psubscribe":
		n.channels = everyPattern
	case "cluster":
		n.ownSubcommands = true
	case "monitor", "slowlog|get":
		n.allKeys, n.allChannels = acl.Read, true
	case "sync", "psync", "changes|head", "changes|read":
		n.allKeys = acl.Read
	case "import|apply", "import|begin", "import|end", "import|load":
		n.allKeys = acl.ReadWrite
	}
	return n
}

// accessOf returns the access that Redis' key flags, such as "RW access update", stand for.
func accessOf(flags string) (a acl.Access) {
	if strings.Contains(flags, "access") {
		a |= acl.Read
	}
	if strings.Contains(flags, "update") || strings.Contains(flags, "insert") || strings.Contains(flags, "delete") {
		a |= acl.Write
	}
	return a
}

// CheckCommand is the part of Check that doesn't depend on the arguments. Rules don't apply to the commands that a client
// may send before it has authenticated.
func (n *Needs) CheckCommand(r *acl.Rules) Denial {
	switch {
	case n.spec.Scope == family.ScopeConnection:
	case !r.AllowsCommand(n.command):
		return Denial{Command, n.name}
	case n.allKeys != 0 && !r.AllowsAllKeys(n.allKeys):
		return Denial{AllKeys, n.name}
	case n.allChannels && !r.AllowsAllChannels():
		return Denial{AllChannels, n.name}
	}
	return Denial{}
}

// CheckName is CheckCommand for the tenants' command with this full name. It is for callers that do the work of that command.
func CheckName(r *acl.Rules, name string) Denial {
	n := NeedsOf(&family.Spec{Scope: family.ScopeTenant}, name)
	return n.CheckCommand(r)
}

// MaySeeArguments reports whether the rules allow seeing other clients' arguments, which may be any value or message.
func MaySeeArguments(r *acl.Rules) bool { return r.AllowsAllKeys(acl.Read) && r.AllowsAllChannels() }

// Check returns the first reason why the rules deny a call, or the zero Denial. args must have passed the arity check.
// positions is a buffer that Check reuses, so that an allowed call allocates nothing.
func (n *Needs) Check(r *acl.Rules, args [][]byte, positions *[]int) Denial {
	if n.ownSubcommands {
		if name := n.name + "|" + strings.ToLower(truncate(args[1], objectBytesMax)); acl.Lookup(name) != 0 {
			return CheckName(r, name)
		}
	}
	switch d := n.CheckCommand(r); {
	case d.Reason != Allowed:
		return d
	case n.channels == firstChannel:
		return CheckChannels(r, args[1:2], false)
	case n.channels != noChannels:
		return CheckChannels(r, args[1:], n.channels == everyPattern)
	case n.spec.Keys.NotKey:
		return Denial{}
	}
	*positions = n.spec.Keys.Positions(args, (*positions)[:0])
	need, steps := n.firstKey, acl.StepsMax
	for _, at := range *positions {
		// The key specification covers all options of a command. UsesOf parses the call's own options, which may need less.
		if !r.AllowsKeyWithin(args[at], need, &steps) && (n.spec.UsesOf == nil || !r.AllowsKeyWithin(args[at], accessOf(n.spec.UsesOf(args)), &steps)) {
			return Denial{Key, truncate(args[at], objectBytesMax)}
		}
		need = n.otherKeys
	}
	return Denial{}
}

// CheckChannels returns the denial of the first channel or pattern that the rules don't allow, or the zero Denial.
func CheckChannels(r *acl.Rules, names [][]byte, arePatterns bool) Denial {
	steps := acl.StepsMax
	for _, name := range names {
		if !r.AllowsChannel(name, arePatterns, &steps) {
			return Denial{Channel, truncate(name, objectBytesMax)}
		}
	}
	return Denial{}
}

// CheckPrefixes returns the denial of the first of an index's prefixes whose keys the rules don't all allow, or the zero Denial.
func CheckPrefixes(r *acl.Rules, prefixes []string, need acl.Access) Denial {
	for _, prefix := range prefixes {
		if !r.AllowsKeyPrefix(prefix, need) {
			return Denial{Prefix, truncate(prefix, objectBytesMax) + "*"}
		}
	}
	return Denial{}
}
