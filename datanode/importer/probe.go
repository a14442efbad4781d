package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// An operator can rename a command of the source, or deny it to the import's user. A refusal therefore says nothing about
// what the source has. The functions in this file ask in a second way, and otherwise return that the answer is unknown.

// ErrUnknown means that the source refuses every command that would answer a question.
var ErrUnknown = errors.New("the source doesn't report")

// Refused reports whether err is a server's permanent refusal of a command.
func Refused(err error) bool {
	_, replied := errors.AsType[ReplyError](err)
	return replied && Permanent(err)
}

// UnknownCommand reports whether err says that the server has no command of that name. Hosted services have their own words for that.
func UnknownCommand(err error) bool {
	e, _ := errors.AsType[ReplyError](err)
	text := strings.ToLower(string(e))
	prefixes := []string{"err unknown command", "err command is not available", "err unsupported command"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// InCluster reports whether the server at c is a node of a cluster. info holds the fields of its INFO, and is nil if it
// refuses that command.
func InCluster(ctx context.Context, c *Conn, info map[string]string) (bool, error) {
	if enabled, mode := info["cluster_enabled"], info["redis_mode"]+info["server_mode"]; enabled != "" || mode != "" {
		return enabled == "1" || mode == "cluster", nil
	}
	_, err := c.Do(ctx, "EXISTS", "a", "b") // No node of a cluster accepts keys of two slots.
	if inCluster := isReply(err, "CROSSSLOT", "MOVED", "CLUSTERDOWN"); inCluster || err == nil {
		return inCluster, nil
	}
	if Refused(err) {
		_, err = c.Do(ctx, "CLUSTER", "NODES")
	}
	switch {
	case !Refused(err):
		return err == nil, err
	case strings.Contains(err.Error(), "cluster support disabled"):
		return false, nil
	}
	return false, fmt.Errorf("%w whether it is a cluster node (INFO, EXISTS and CLUSTER NODES were tried): %w", ErrUnknown, err)
}

// HasCommand reports whether the server has any of the commands, even if the user may not run it. Each command must need
// arguments, since it is sent without any.
func HasCommand(ctx context.Context, c *Conn, names ...string) (bool, error) {
	for _, name := range names {
		switch _, err := c.Do(ctx, name); {
		case UnknownCommand(err):
		case err == nil || Refused(err):
			return true, nil
		default:
			return false, fmt.Errorf("%s: %w", name, err)
		}
	}
	return false, nil
}

// HasFieldExpiries reports whether the fields of the server's hashes can expire.
func HasFieldExpiries(ctx context.Context, c *Conn) (bool, error) {
	return HasCommand(ctx, c, "HPEXPIRETIME", "HEXPIRE", "HPEXPIREAT")
}

// ListLibraries returns the code of the server's function libraries by their names. The error is ErrUnknown if the server
// refuses to list them, and may have some.
func ListLibraries(ctx context.Context, c *Conn) (map[string]string, error) {
	v, refusal := c.Do(ctx, "FUNCTION", "LIST", "WITHCODE")
	if UnknownCommand(refusal) {
		switch info, err := infoOf(ctx, c); { // Redis counts its libraries, and Kvrocks doesn't.
		case err != nil, info["number_of_libraries"] == "0":
			return nil, err
		case info["number_of_libraries"] != "":
			return nil, fmt.Errorf("%w this information: %w", ErrUnknown, refusal)
		}
	}
	return parseLibraries(listOf(v)), unlessAbsent(ctx, c, refusal, "FCALL")
}

// parseLibraries reads the reply to FUNCTION LIST WITHCODE.
func parseLibraries(reply []any) map[string]string {
	all := make(map[string]string)
	if len(reply) > 0 && reply[0] == "library_name" {
		// Kvrocks 2.7 repeats library_name, the name, library_code and the code in one flat array. Only the code is a bulk string.
		for i := 0; i+3 < len(reply); i += 4 {
			name, _ := reply[i+1].(string)
			all[name] = string(textOf(reply[i+3]))
		}
		return all
	}
	for _, library := range reply {
		fields := fieldsOf(library)
		all[string(textOf(fields["library_name"]))] = string(textOf(fields["library_code"]))
	}
	return all
}

// ListIndexes returns the names of the server's search indexes. The error is ErrUnknown if the server refuses to list them,
// and may have some.
func ListIndexes(ctx context.Context, c *Conn) (names []string, err error) {
	v, err := c.Do(ctx, "FT._LIST")
	if isReply(err, "ERR search indexes are not supported") { // A sharded namespace of Atoll has none.
		return nil, nil
	}
	for _, name := range listOf(v) {
		names = append(names, fmt.Sprintf("%s", name))
	}
	return names, unlessAbsent(ctx, c, err, "FT.CREATE")
}

// unlessAbsent turns the refusal of an optional feature's command into ErrUnknown, or into nil if the server lacks the
// feature. An unknown command may just be renamed, so sibling, another command of the feature, must be unknown too.
func unlessAbsent(ctx context.Context, c *Conn, refusal error, sibling string) error {
	if !Refused(refusal) {
		return refusal
	}
	if UnknownCommand(refusal) {
		if has, err := HasCommand(ctx, c, sibling); !has {
			return err
		}
	}
	return fmt.Errorf("%w this information: %w", ErrUnknown, refusal)
}
